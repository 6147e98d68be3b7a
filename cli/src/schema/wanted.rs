//! The schema that `schema apply` was given: a file, or an attribute of a Python module.

use std::ffi::{OsStr, OsString};
use std::io::{self, Seek as _, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use quorate::schema::is_name_char;
use quorate::{Dictionary, SchemaErrors};

use crate::compile::{SHOWN_ERRORS, read_text};

pub(super) struct Wanted {
    pub(super) schema: Dictionary,
    pub(super) text: String,
    /// It was made from classes, so advice must be in Python's words.
    pub(super) is_python: bool,
}

impl Wanted {
    /// An error is the whole message.
    pub(super) fn read(given: &OsStr, program: &[OsString]) -> Result<Wanted, String> {
        let (path, name) = (Path::new(given), given.to_string_lossy());
        let is_python = !path.exists() && names_attribute(&name);
        let text = if is_python {
            ask_python(&name, program, None)?
        } else if path.extension().is_some_and(|it| it == "py") {
            let module = path.with_extension("").to_string_lossy().replace('/', ".");
            return Err(format!(
                "error: {name} is Python, not a schema file. Name its module and the result of \
                 quorate.schema(...), as in {}:schema",
                module.trim_start_matches('.')
            ));
        } else {
            read_text(path).map_err(|error| format!("error: cannot read {name}: {error}"))?
        };
        let schema = Dictionary::parse(&text).map_err(|errors| {
            format!("{}{}", errors.render_first(&name, SHOWN_ERRORS), SchemaErrors::SEE_ALSO)
        })?;
        Ok(Wanted { schema, text, is_python })
    }

    /// Classes can have a second form, for data in which an earlier release has merged two types of
    /// one name. Python chooses the form, as it does for its own calls.
    pub(super) fn fit_to(&mut self, data: &Dictionary, given: &OsStr, program: &[OsString]) {
        if !self.is_python || quorate_sql::plan_schema(data, &self.schema).0.diff.is_applicable() {
            return;
        }
        let text = ask_python(&given.to_string_lossy(), program, Some(data));
        // After a failure the first form stays, and is refused with its own reasons.
        if let Ok(text) = text
            && let Ok(schema) = Dictionary::parse(&text)
        {
            self.schema = schema;
            self.text = text;
        }
    }
}

/// True for `package.module:attribute`.
fn names_attribute(given: &str) -> bool {
    let is_name = |name: &str| !name.is_empty() && name.chars().all(is_name_char);
    given.split_once(':').is_some_and(|(module, attribute)| {
        module.split('.').chain(attribute.split('.')).all(is_name)
    })
}

/// The command of the Python package uses the interpreter of that package.
fn ask_python(
    name: &str,
    program: &[OsString],
    data: Option<&Dictionary>,
) -> Result<String, String> {
    let python = match program {
        [python, .., flag, package] if flag == "-m" && package == "quorate" => python,
        _ => OsStr::new("python3"),
    };
    let mut command = Command::new(python);
    command.args(["-P", "-m", "quorate._schema_text", name]);
    command.args(data.map(|_| "--fit")).stderr(Stdio::inherit());
    let input = data.map_or(Ok(Stdio::null()), |data| as_input(&data.to_kept_ddl()));
    let ran = input.and_then(|input| command.stdin(input).output());
    let why = match ran {
        Ok(ran) if ran.status.success() => {
            return Ok(String::from_utf8_lossy(&ran.stdout).into_owned());
        }
        Ok(_) => "see the message above".to_owned(),
        Err(error) => format!("cannot run {}: {error}", python.display()),
    };
    Err(format!(
        "error: cannot load {name}: {why}. Run the command in the application's directory and \
         Python environment"
    ))
}

/// Unlike a pipe, a file need not be read, and the package of 0.3 does not read it.
fn as_input(text: &str) -> io::Result<Stdio> {
    let mut file = tempfile::tempfile()?;
    file.write_all(text.as_bytes())?;
    file.rewind()?;
    Ok(file.into())
}
