//! Tells a person who has typed `quorate serve` where the data is, and what to type next.

use std::ffi::OsString;
use std::path::PathBuf;

use quorate_server::Settings;

use super::ServeOptions;
use crate::output;
use crate::output::shell::{command, quoted};

pub(super) struct Advice {
    /// A service has a file or a list, and its operator reads the log.
    is_wanted: bool,
    folder: PathBuf,
    /// This command as the user's shell finds it.
    quorate: String,
    arguments: String,
    /// Clients need flags that only the user knows.
    needs_credentials: bool,
}

impl Advice {
    pub(super) fn new(options: &ServeOptions, settings: &Settings, program: &[OsString]) -> Self {
        let is_alone = !["nodes", "join"].into_iter().any(|key| settings.is_given(key));
        let is_by_hand = options.file().is_none() && is_alone;
        Self {
            is_wanted: (is_by_hand || settings.nodes_to_try().is_some())
                && !settings.clone().take_log().is_json,
            folder: settings.folder(),
            quorate: command(program),
            arguments: options.words().iter().map(|it| quoted(it)).collect::<Vec<_>>().join(" "),
            needs_credentials: ["tls", "secret_file"].into_iter().any(|key| settings.is_given(key)),
        }
    }

    /// `processes` are those of the nodes of a try.
    pub(super) fn give(&self, addresses: &[String], processes: &[u32]) {
        let Some(first) = addresses.first().filter(|_| self.is_wanted) else { return };
        let (quorate, folder, all) = (&self.quorate, self.folder.display(), addresses.join(", "));
        let (who, they) = match addresses.len() {
            1 => ("One node serves".to_owned(), "it"),
            count => (format!("{count} nodes serve"), "them"),
        };
        let mut text = format!(
            "\n{who} at {all}.\nThe data is in {folder}.\n\nIn another terminal:\n  \
             export QUORATE_NODE={}\n  {quorate} import FILE.csv\n  {quorate} shell\n  \
             {quorate} status\n",
            quoted(first)
        );
        if self.needs_credentials {
            text += "They need the cluster's secret or a certificate; see their --help.\n";
        }
        if let Some(last) = processes.get(2..).and_then(<[u32]>::last) {
            text += &format!("\nKill a node, and the others continue:\n  kill -9 {last}\n");
        }
        output::line(&format!("{text}\nCtrl-C ends {they}; the same command starts {they} again."));
    }

    /// The command that starts one node of a try.
    pub(super) fn restart(&self, id: usize) -> String {
        format!("{} serve --node-id={id} {}", self.quorate, self.arguments)
    }
}
