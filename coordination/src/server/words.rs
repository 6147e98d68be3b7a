//! Four-letter words: the whitelist, and the answers that cost too little to leave the loop.

use super::event_loop::EventLoop;
use super::reports::{NOT_SERVING, VERSION, Word};
use crate::clients::{ConnectionId, Service};

impl EventLoop {
    pub(super) fn answer_word(&mut self, id: ConnectionId, word: &str) {
        let common = &self.clients.common;
        let text = match (word, common.service) {
            _ if !common.options.allows_word(word) => {
                format!("{word} is not executed because it is not in the whitelist.\n")
            }
            ("ruok", _) => "imok".to_owned(),
            ("envi", _) => format!("Environment:\nzookeeper.version={VERSION}\n"),
            ("isro", Service::Full) => "rw".to_owned(),
            ("isro", Service::ReadOnly) => "ro".to_owned(),
            ("isro", Service::None) => "null".to_owned(),
            (_, Service::None) => format!("{NOT_SERVING}\n"),
            ("srvr", _) => {
                self.summary().map_or_else(|error| format!("{error}\n"), |it| it.text(""))
            }
            ("srst", _) => {
                self.clients.common.traffic = Default::default();
                "Server stats reset.\n".to_owned()
            }
            _ => match Word::named(word) {
                Some(word) if self.reports.ask(id, word) => return,
                Some(_) => "Too many words wait for their answer; try again.\n".to_owned(),
                None => format!("{word} is not a word that Quorate answers.\n"),
            },
        };
        self.clients.say(id, text);
    }
}
