// Each process delivers ten fuses, and waits until it sees the deliveries of all.
// Standalone: stock. As a node: stock NODE_ID ADDRESS ADDRESS ADDRESS

#include <chrono>
#include <iostream>
#include <thread>

#include "depot.hpp"

using depot::Part;

int main(int argc, char **argv) try {
    quorate::Options options;
    if (argc > 1) options.set("node_id", argv[1]);
    for (int i = 2; i < argc; i++) options.node(argv[i]);
    quorate::Database db = depot::open(options); // waits for the other nodes
    quorate::Connection con = db.connect();

    // After a conflict with another process, the lambda runs again.
    int stock = con.transact([](quorate::Transaction &tx) {
        std::optional<Part> part = Part::by_number(tx).find(7);
        if (!part) part = Part::insert(tx, {7, "fuse"});
        part->set_stock(part->stock() + 10);
        part->deliveries().push_back({"Volta", 10});
        return part->stock();
    });

    while (stock < 10 * (argc - 2)) {
        std::this_thread::sleep_for(std::chrono::milliseconds(10));
        quorate::Transaction tx = con.read(); // reads this process's own memory
        stock = Part::by_number(tx).find(7).value().stock();
    }

    quorate::Transaction tx = con.read();
    for (const Part &part : Part::by_name(tx).starts_with("fu"))
        std::cout << part.name() << ": " << part.stock() << " in stock\n";
    tx.commit();

    if (argc > 1) db.stop(); // waits until all nodes are done
} catch (const quorate::Error &error) {
    std::cerr << error.what() << '\n';
    return 1;
}
