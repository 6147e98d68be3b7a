//! The prompt: line editing, the history, and completion.

use std::env;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use quorate::Dictionary;
use rustyline::completion::{Completer, FilenameCompleter, Pair};
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, Context, Editor};

use super::commands;
use super::console::Console;
use super::script::Splitter;
use crate::terminal::front;
use crate::{FAILURE, SUCCESS, output};

const HISTORY_ENTRIES: usize = 2000;

const KEYWORDS: &str = "ADD ALL ALTER AND AS ASC BEGIN BETWEEN BY CASE CAST COLUMN COMMIT CONFLICT \
    CREATE CROSS DEFAULT DELETE DESC DISTINCT DROP ELSE END EXCEPT EXISTS EXPLAIN FILTER FROM GLOB \
    GROUP HAVING IGNORE IN INDEX INNER INSERT INTERSECT INTO IS JOIN KEY LEFT LIKE LIMIT NOT NULL \
    OFFSET ON OR ORDER OUTER OVER PARTITION PLAN PRIMARY QUERY RECURSIVE RELEASE REPLACE RETURNING \
    ROLLBACK SAVEPOINT SELECT SET TABLE TEMP THEN UNION UNIQUE UPDATE USING VALUES VIEW WHEN WHERE \
    WINDOW WITH AVG COALESCE COUNT GROUP_CONCAT JSON_EXTRACT LENGTH LOWER MAX MIN ROUND ROW_NUMBER \
    STRFTIME SUBSTR SUM UPPER";

/// Reads and runs statements until the user leaves. Gives the exit status.
pub(super) fn converse(console: &mut Console<'_>, keeps_history: bool) -> u8 {
    talk(console, keeps_history).map_or_else(
        |error| {
            output::note(&format!("error: cannot read from the terminal: {error}"));
            FAILURE
        },
        |()| SUCCESS,
    )
}

fn talk(console: &mut Console<'_>, keeps_history: bool) -> Result<(), ReadlineError> {
    let config = Config::builder().completion_type(CompletionType::List).history_ignore_space(true);
    let config = config.max_history_size(HISTORY_ENTRIES)?.build();
    let mut editor = Editor::<Words<'_>, FileHistory>::with_config(config)?;
    let mut history = keeps_history.then(history_file).flatten();
    if let Some(file) = &history {
        let _ = editor.load_history(file); // there is none at first
    }
    let (mut splitter, mut entry) = (Splitter::default(), String::new());
    while !console.is_ended {
        let above = splitter.pending().to_owned();
        editor.set_helper(Some(Words { dictionary: console.dictionary(), above }));
        let typed = match editor.readline(&prompt(console, &splitter)) {
            Ok(typed) => typed + "\n",
            Err(ReadlineError::Interrupted) => {
                if splitter.finish().is_none() {
                    output::note("(use Ctrl-D or .quit to exit)");
                }
                entry.clear();
                continue;
            }
            Err(ReadlineError::Eof) => break,
            Err(ReadlineError::Io(error)) if error.kind() == std::io::ErrorKind::InvalidData => {
                output::note("error: the line is not valid UTF-8");
                continue;
            }
            Err(error) => return Err(error),
        };
        entry.push_str(&typed);
        let typed = if splitter.is_idle() { commands::meant(&typed) } else { &typed };
        let pieces: Vec<_> = typed.split_inclusive('\n').flat_map(|l| splitter.feed(l)).collect();
        if splitter.is_idle()
            && editor.add_history_entry(std::mem::take(&mut entry).trim_end())?
            && let Some(Err(error)) = history.as_ref().map(|file| editor.append_history(file))
        {
            output::note(&format!("note: cannot save the history: {error}"));
            history = None;
        }
        console.height = editor.dimensions().map(|(_, rows)| rows.into());
        if !console.run_typed(&pieces) {
            splitter.finish();
            entry.clear();
        }
    }
    Ok(())
}

/// `shop> `, in a transaction `shop*> `, and inside a statement ` ...> ` or ` ...'> `.
fn prompt(console: &Console<'_>, splitter: &Splitter) -> String {
    let star = if console.is_in_transaction() { "*" } else { "" };
    let file = console.sql.file.as_ref().map(|file| format!("/{}", front(&file.name, 16)));
    let file = output::shown(&file.unwrap_or_default());
    let name = format!("{}{file}{star}", front(console.dictionary().name(), 16));
    if splitter.is_idle() {
        return format!("{name}> ");
    }
    let dots = splitter.open_quote().map_or("...".to_owned(), |quote| format!("..{quote}"));
    format!("{dots:>width$}> ", width = name.len())
}

/// The editor gives the file the mode 0600.
fn history_file() -> Option<PathBuf> {
    if let Some(chosen) = env::var_os("QUORATE_HISTORY") {
        // The editor would change the mode of /dev/null, too.
        return Some(PathBuf::from(chosen))
            .filter(|file| !file.as_os_str().is_empty() && (file.is_file() || !file.exists()));
    }
    let folder = env::home_dir()?.join(".quorate");
    DirBuilder::new().recursive(true).mode(0o700).create(&folder).ok()?;
    Some(folder.join("history"))
}

/// Completes words.
struct Words<'d> {
    dictionary: &'d Dictionary,
    /// The earlier lines of the statement.
    above: String,
}

impl Words<'_> {
    /// The start of the word before the cursor, and the words that it can become.
    fn candidates(&self, line: &str, cursor: usize) -> (usize, Vec<String>) {
        let is_word = |char: char| char.is_ascii_alphanumeric() || char == '_';
        let before = line[..cursor].trim_end_matches(is_word);
        let typed = &line[before.len()..cursor];
        let classes = self.dictionary.live_classes();
        let classes = classes.filter(|class| !quorate_sqlite::CLASSES.contains(&&*class.name));
        let tables = || classes.clone().map(|class| class.name.clone());
        let statement = format!("{} {line}", self.above);
        let words: Vec<&str> = statement.split(|c| !is_word(c)).filter(|w| !w.is_empty()).collect();
        let previous = before.split(|c| !is_word(c)).rfind(|word| !word.is_empty()).unwrap_or("");
        let follows = |all: &[&str]| all.iter().any(|word| word.eq_ignore_ascii_case(previous));
        let named = |word: &str| crate::transfer::class_named(self.dictionary, word);
        let mut used: Vec<_> = words.iter().filter_map(|word| named(word)).collect();
        if used.is_empty() {
            used = classes.clone().collect();
        }
        let fields = |used: &[&quorate::schema::ClassDef]| -> Vec<String> {
            let all = used.iter().flat_map(|class| self.dictionary.shown_fields(class));
            all.map(|(_, field)| field.name.clone()).collect()
        };
        let mut all: Vec<String> = if self.above.is_empty() && before.trim_start().starts_with('.')
        {
            commands::completions(before.trim()).unwrap_or_else(|| tables().collect())
        } else if before.ends_with('.') {
            // `Airport.`, or `a.` with `Airport a` or `Airport AS a` in the statement.
            let plain: Vec<_> = words.iter().filter(|w| !w.eq_ignore_ascii_case("as")).collect();
            let aliased = plain.windows(2).filter(|pair| pair[1].eq_ignore_ascii_case(previous));
            let class = named(previous).or(aliased.filter_map(|pair| named(pair[0])).next());
            fields(&class.map_or(used, |class| vec![class]))
        } else if follows(&["from", "join", "into", "update", "table"]) {
            tables().collect()
        } else {
            let is_lower = typed.contains(|char: char| char.is_ascii_lowercase());
            let cased = |word: &str| if is_lower { word.to_lowercase() } else { word.to_owned() };
            let keywords = KEYWORDS.split(' ').filter(|_| !typed.is_empty()).map(cased);
            keywords.chain(tables()).chain(fields(&used)).collect()
        };
        all.retain(|word| word.get(..typed.len()).is_some_and(|s| s.eq_ignore_ascii_case(typed)));
        all.sort();
        all.dedup();
        (before.len(), all)
    }
}

impl Completer for Words<'_> {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        if commands::wants_file(&line[..cursor]) {
            let (start, mut files) = FilenameCompleter::new().complete_path(line, cursor)?;
            files.retain(|file| quorate::printable(&file.replacement) == file.replacement);
            return Ok((start, files));
        }
        let (start, words) = self.candidates(line, cursor);
        let pair = |word: String| Pair { display: word.clone(), replacement: word };
        Ok((start, words.into_iter().map(pair).collect()))
    }
}

impl rustyline::hint::Hinter for Words<'_> {
    type Hint = String;
}

impl rustyline::highlight::Highlighter for Words<'_> {}

impl rustyline::validate::Validator for Words<'_> {}

impl rustyline::Helper for Words<'_> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_place_in_the_statement_decides_the_completions() {
        let ddl = "declare database d; class Shelf { int4 size; }; class Item { int4 stock; };";
        let dictionary = Dictionary::parse(ddl).expect("a good schema");
        let words = Words { dictionary: &dictionary, above: String::new() };
        for (line, expected) in [
            ("sel^", &["select"][..]),
            ("SEL^", &["SELECT"]),
            ("select * from s^", &["Shelf"]),
            ("select sto^ from item", &["stock"]),
            ("select si^ from item", &[]),
            ("select 'é', i.^ from Shelf s join Item as i", &["stock"]),
            (".ta^", &["tables"]),
            (".mode js^", &["json", "jsonl"]),
            (".schema i^", &["Item"]),
        ] {
            let cursor = line.find('^').expect("it has one");
            assert_eq!(words.candidates(&line.replace('^', ""), cursor).1, expected, "{line}");
        }
    }
}
