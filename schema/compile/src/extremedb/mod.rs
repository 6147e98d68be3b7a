//! The functions that programs for eXtremeDB call.

use quorate_schema::Dictionary;

use crate::names::Names;
use crate::places::Place;
use crate::{File, literals};

pub(crate) fn files(dictionary: &Dictionary, text: &str, _: bool, names: &mut Names) -> Vec<File> {
    let schema = names.global(format!("{}_schema", dictionary.name()), Place::Database);
    let text =
        format!("{}\nconst char {schema}[] = {};\n", literals::BANNER, literals::array(text));
    vec![File { name: format!("{}.c", dictionary.name()), text }]
}
