// A JVM that hosts the extension. The arguments are a scenario of test_hosts.py and the URI.

import java.io.File;
import java.lang.ref.WeakReference;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import sun.misc.Signal;

public class Host {
    static final AtomicInteger commits = new AtomicInteger();
    static volatile boolean stops;
    static volatile int[] sometimesNull;

    interface Work {
        void run() throws Exception;
    }

    public static void main(String[] args) throws Exception {
        var uri = args[1];
        switch (args[0]) {
            case "signals" -> signals(uri);
            case "stack" -> {
                DriverManager.getConnection("jdbc:sqlite::memory:").close(); // loads the driver
                thread(1, () -> loadAndWrite(uri)).join(); // rounded up to the smallest stack
                IO.println(1);
            }
            case "unload" -> unload(uri);
            default -> exit(args[0], uri);
        }
    }

    static void signals(String uri) throws Exception {
        var handled = new AtomicInteger();
        Signal.handle(new Signal("USR1"), _ -> handled.incrementAndGet());
        DriverManager.getConnection("jdbc:sqlite::memory:").close(); // the JDK adds a handler
        IO.println("started");
        IO.readln();
        load();
        var writers = new ArrayList<Thread>();
        for (int i = 0; i < 2; i++) {
            var db = open(uri);
            writers.add(thread(0, () -> {
                while (!stops) {
                    write(db);
                    followNulls();
                }
            }));
        }
        Runtime.getRuntime().addShutdownHook(new Thread(() -> orHalt(() -> {
            stops = true;
            for (var writer : writers) writer.join();
            write(open(uri));
            IO.println(commits + " " + handled);
        })));
        IO.println("loaded");
        while (IO.readln() != null) IO.println(commits);
    }

    /** Compiled code leaves the check for null to the JVM's handler of SIGSEGV. */
    static void followNulls() {
        var array = new int[1];
        for (int i = 1; i <= 20_000; i++) {
            sometimesNull = i % 10_000 == 0 ? null : array;
            try {
                array[0] += sometimesNull.length;
            } catch (NullPointerException _) {
                array[0] = 0;
            }
        }
    }

    /** As an application server that deploys an application three times. */
    static void unload(String uri) throws Exception {
        for (int i = 0; i < 3; i++) {
            var loader = deployOnce(uri);
            var maps = Path.of("/proc/self/maps");
            while (loader.get() != null || Files.readString(maps).contains("sqlitejdbc")) {
                System.gc();
                Thread.sleep(20);
            }
        }
        IO.println(3);
    }

    static WeakReference<ClassLoader> deployOnce(String uri) throws Exception {
        var urls = new ArrayList<URL>();
        for (var path : System.getProperty("java.class.path").split(File.pathSeparator)) {
            urls.add(Path.of(path).toUri().toURL());
        }
        var parent = ClassLoader.getPlatformClassLoader();
        try (var loader = new URLClassLoader(urls.toArray(URL[]::new), parent)) {
            loader.loadClass("Host").getMethod("application", String.class).invoke(null, uri);
            return new WeakReference<>(loader);
        }
    }

    public static void application(String uri) throws Exception {
        Class.forName("org.sqlite.JDBC");
        loadAndWrite(uri);
        for (var driver : Collections.list(DriverManager.getDrivers())) {
            DriverManager.deregisterDriver(driver);
        }
    }

    static void exit(String scenario, String uri) throws Exception {
        load();
        write(open(uri));
        var underWay = new CountDownLatch(1);
        var db = open(uri);
        thread(0, () -> {
            if (scenario.equals("holding")) {
                execute(db, "BEGIN IMMEDIATE", "UPDATE counter SET n = n + 1000");
            }
            while (scenario.equals("committing")) {
                try {
                    write(db);
                } catch (SQLException _) {
                    // The extension may refuse calls once the process exits.
                }
                if (commits.get() >= 5) underWay.countDown();
            }
            underWay.countDown();
            Thread.sleep(Long.MAX_VALUE);
        });
        underWay.await();
        System.exit(7);
    }

    static void loadAndWrite(String uri) throws SQLException {
        load();
        try (var db = open(uri)) {
            write(db);
        }
    }

    static void load() throws SQLException {
        var url = "jdbc:sqlite::memory:?enable_load_extension=true";
        try (var loader = DriverManager.getConnection(url);
             var load = loader.prepareStatement("SELECT load_extension(?)")) {
            load.setString(1, System.getenv("QUORATE_EXTENSION"));
            load.execute();
        }
    }

    static Connection open(String uri) throws SQLException {
        return DriverManager.getConnection("jdbc:sqlite:" + uri + "&busy_timeout=60000");
    }

    static void write(Connection db) throws SQLException {
        execute(db, "BEGIN IMMEDIATE", "UPDATE counter SET n = n + 1", "COMMIT");
        commits.incrementAndGet();
    }

    static void execute(Connection db, String... statements) throws SQLException {
        try (var sql = db.createStatement()) {
            for (var statement : statements) sql.execute(statement);
        }
    }

    static Thread thread(long stackBytes, Work work) {
        return Thread.ofPlatform().stackSize(stackBytes).start(() -> orHalt(work));
    }

    static void orHalt(Work work) {
        try {
            work.run();
        } catch (Throwable error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }
}
