//! The shell on a pseudo-terminal.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::process::{Child, Command};
use std::sync::mpsc;
use std::thread;

use nix::pty::{Winsize, openpty};

use quorate_kit::PATIENCE;

use super::Place;

struct Terminal {
    shell: Child,
    keys: File,
    screen: mpsc::Receiver<Vec<u8>>,
    /// The output behind the last text that was awaited.
    unread: String,
}

impl Terminal {
    fn start(mut command: Command) -> Terminal {
        let size = Winsize { ws_row: 10, ws_col: 60, ws_xpixel: 0, ws_ypixel: 0 };
        let pair = openpty(&size, None).expect("a terminal");
        let side = || pair.slave.try_clone().expect("a descriptor");
        let shell = command.stdin(side()).stdout(side()).stderr(side()).spawn().expect("it runs");
        let keys = File::from(pair.master);
        let (mut output, (sender, screen)) = (keys.try_clone().expect("a copy"), mpsc::channel());
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut bytes) {
                let _ = sender.send(bytes[..count].to_vec());
            }
        });
        Terminal { shell, keys, screen, unread: String::new() }
    }

    fn expect(&mut self, text: &str) {
        while !self.unread.contains(text) {
            let more = self.screen.recv_timeout(PATIENCE);
            let more = more.unwrap_or_else(|_| panic!("no {text:?} in {:?}", self.unread));
            self.unread += &String::from_utf8_lossy(&more);
        }
        self.unread.drain(..self.unread.find(text).expect("it is there") + text.len());
    }

    /// Waits for a prompt, types a line, and waits for a part of the answer.
    fn ask(&mut self, prompt: &str, keys: &str, answer: &str) {
        self.expect(prompt);
        self.keys.write_all(keys.as_bytes()).expect("the shell reads");
        self.expect("\n");
        self.expect(answer);
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.shell.kill();
        let _ = self.shell.wait();
    }
}

#[test]
fn the_shell_completes_pages_survives_ctrl_c_and_keeps_a_private_history() {
    let place = Place::new();
    place.write("shop.ddl", "declare database shop; class Item { int4 stock; };");
    let mut command = place.command(&["shell", "--schema", "shop.ddl"]);
    command.env("TERM", "xterm").env("NO_COLOR", "1").env_remove("QUORATE_HISTORY");
    command.env("QUORATE_PAGER", "sed s/^/paged:/");
    let mut terminal = Terminal::start(command);
    terminal.ask("shop> ", "insert into it\t\rvalues (41);\r", "...> ");
    terminal.expect("1 row changed");
    terminal.ask("shop> ", "select sto\t + 1 as n from Item;\r", "42\r\n1 row\r\n");
    let numbers = "with n(i) as (select 1 union all select i + 1 from n)";
    terminal.ask("shop> ", &format!("{numbers} select i from n limit 30;\r"), "paged:30\r\n");
    let endless = format!("select 6 * 9 as n; {numbers} select count(*) from n;\r");
    terminal.ask("shop> ", &endless, "54\r\n1 row");
    let pid = nix::unistd::Pid::from_raw(terminal.shell.id() as i32);
    nix::sys::signal::kill(pid, nix::sys::signal::SIGINT).expect("it runs");
    terminal.expect("interrupted");
    terminal.ask("shop> ", "select stock * 2 from Item;\r", "82\r\n");
    terminal.ask("shop> ", ".quit\r", "");
    assert!(terminal.shell.wait().expect("it ends").success());
    assert_eq!(place.mode(".quorate/history"), 0o600);
    let history = fs::read_to_string(place.0.path().join(".quorate/history")).expect("it is text");
    assert!(history.contains("insert into Item\\nvalues (41);"), "{history}");
}
