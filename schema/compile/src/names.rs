//! The registry of generated names. It refuses here what a C compiler would refuse in a file that
//! the user has not written.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::LazyLock;

use quorate_schema::is_name_char;

use crate::places::{Place, Words};

const ERRORS_MAX: usize = 100;

/// Those of both languages, because C++ includes the headers for C too.
const KEYWORDS: &str = "alignas alignof and and_eq asm auto bitand bitor bool break case catch \
    char char8_t char16_t char32_t class co_await co_return co_yield compl concept const \
    const_cast consteval constexpr constinit continue decltype default delete do double \
    dynamic_cast else enum explicit export extern false float for friend goto if inline int long \
    mutable namespace new noexcept not not_eq nullptr operator or or_eq private protected public \
    register reinterpret_cast requires restrict return short signed sizeof static static_assert \
    static_cast struct switch template this thread_local throw true try typedef typeid typename \
    typeof typeof_unqual union unsigned using virtual void volatile wchar_t while xor xor_eq";

const MACROS: &str = "BIG_ENDIAN BUFSIZ BYTE_ORDER EACCES EAGAIN EBUSY EDOM EEXIST EINTR EINVAL \
    EIO ENOENT ENOMEM EOF EPERM ERANGE ETIMEDOUT EXIT_FAILURE EXIT_SUCCESS INFINITY INT_MAX \
    INT_MIN LITTLE_ENDIAN NAN NDEBUG NULL PATH_MAX RAND_MAX SEEK_CUR SEEK_END SEEK_SET SIGINT \
    SIGKILL SIGTERM SIZE_MAX alloca assert errno i386 linux offsetof st_atime st_ctime st_mtime \
    stderr stdin stdout unix";

const TYPES: &str = "int8_t int16_t int32_t int64_t size_t uint8_t uint16_t uint32_t uint64_t";

static TAKEN: LazyLock<[(HashSet<&str>, &str); 3]> = LazyLock::new(|| {
    [(KEYWORDS, "a keyword of C or C++"), (MACROS, "a common macro"), (TYPES, "a standard type")]
        .map(|(words, what)| (words.split(' ').collect(), what))
});

/// A declaration that the language cannot express.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{line}:{column}: error: {message}")]
#[non_exhaustive]
pub struct NameError {
    /// The line, from 1.
    pub line: usize,
    /// The column, in characters from 1.
    pub column: usize,
    /// The fault and its remedy.
    pub message: String,
}

/// All names of one run.
#[derive(Default)]
pub(crate) struct Names {
    /// The declaration behind each name, by scope and name.
    known: HashMap<(String, String), Vec<String>>,
    /// The first fault of each declaration.
    faults: BTreeMap<Vec<String>, String>,
}

impl Names {
    /// Registers a name of the whole file, and gives it back.
    pub(crate) fn global(&mut self, name: String, place: Place<'_>) -> String {
        self.within("", name, place)
    }

    /// The same for a name that must be unique only in `scope`, such as a struct.
    pub(crate) fn within(&mut self, scope: &str, name: String, place: Place<'_>) -> String {
        let other = self.known.insert((scope.to_owned(), name.clone()), place.path());
        let fault = match (flaw(&name), other) {
            (Some(flaw), _) => format!("is {flaw}"),
            (None, Some(other)) => format!("{} also needs", described(&other)),
            (None, None) => return name,
        };
        let remedy = match place {
            Place::Database => "Choose another name",
            _ => "Rename it, and keep existing data with `was`",
        };
        self.refuse(place, &format!("needs the name `{name}`, which {fault}. {remedy}"));
        name
    }

    /// Reports any fault. `predicate` continues a sentence that begins with the declaration.
    pub(crate) fn refuse(&mut self, place: Place<'_>, predicate: &str) {
        let path = place.path();
        // A bad name of a type is a part of the names of all its members.
        let is_told = (0..=path.len()).any(|length| self.faults.contains_key(&path[..length]));
        if !is_told && self.faults.len() < ERRORS_MAX {
            let message = format!("{} {predicate}", described(&path));
            self.faults.insert(path, message);
        }
    }

    pub(crate) fn finish(self, text: &str) -> Result<(), Vec<NameError>> {
        if self.faults.is_empty() {
            return Ok(());
        }
        let (words, mut errors) = (Words::of(text), Vec::new());
        for (path, message) in self.faults {
            let (line, column) = words.position(&path);
            errors.push(NameError { line, column, message });
        }
        errors.sort();
        Err(errors)
    }
}

fn described(path: &[String]) -> String {
    if path.is_empty() { "the database".to_owned() } else { format!("`{}`", path.join(".")) }
}

pub(crate) fn flaw(name: &str) -> Option<&'static str> {
    match name.as_bytes() {
        [] | [b'0'..=b'9', ..] => Some("not a valid identifier"),
        _ if !name.chars().all(is_name_char) => Some("not a valid identifier"),
        [b'_', b'_' | b'A'..=b'Z', ..] => Some("reserved for the compiler"),
        _ if name.starts_with("quorate_") || name.starts_with("QUORATE_") => {
            Some("reserved for the library")
        }
        _ => TAKEN.iter().find(|(words, _)| words.contains(name)).map(|(_, what)| *what),
    }
}
