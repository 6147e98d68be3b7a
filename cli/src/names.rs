//! Headers as people write them, and the names of fields that they stand for.

use quorate::schema::is_name_char;

/// The form in which two names are compared: `Unit Price`, `unit_price` and `unitPrice` agree.
pub(crate) fn key(name: &str) -> String {
    unaccented(name).chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// The [`key`] of each word: `Unit Price`, `unit_price` and `unitPrice` have the same two.
pub(crate) fn words(name: &str) -> Vec<String> {
    let (mut spaced, mut was_lower) = (String::new(), false);
    for char in unaccented(name).chars() {
        if was_lower && char.is_uppercase() {
            spaced.push(' ');
        }
        spaced.push(if char.is_alphabetic() { char } else { ' ' });
        was_lower = char.is_lowercase();
    }
    spaced.split_whitespace().map(key).collect()
}

/// The position of the name that a header means: the same one, else the only one with its key.
pub(crate) fn find(names: &[&str], header: &str) -> Option<usize> {
    names.iter().position(|name| *name == header).or_else(|| {
        let wanted = key(header);
        let mut alike = (0..names.len()).filter(|&at| key(names[at]) == wanted);
        alike.next().filter(|_| alike.next().is_none())
    })
}

/// A name of ASCII characters, or None if the header has no Latin letter or digit.
pub(crate) fn identifier(header: &str) -> Option<String> {
    let plain = unaccented(header);
    let words = plain.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let mut name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_");
    name.truncate(200);
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        name.insert(0, '_');
    }
    (!name.is_empty()).then_some(name)
}

/// The name of a new field. Accents and single symbols such as the Greek letter for micro give way
/// to [`identifier`], which is easier to type; words of other scripts are kept.
pub(crate) fn field(header: &str) -> Option<String> {
    let plain = unaccented(header);
    let foreign = plain.chars().filter(|char| !char.is_ascii() && char.is_alphabetic()).count();
    if foreign == 0 || (foreign == 1 && plain.contains(|char: char| char.is_ascii_alphabetic())) {
        return identifier(header);
    }
    let words = header.split(|char| !is_name_char(char)).filter(|word| !word.is_empty());
    let mut name = words.collect::<Vec<_>>().join("_");
    while name.len() > 200 {
        name.pop();
    }
    if !name.starts_with(|char: char| char.is_alphabetic() || char == '_') {
        name.insert(0, '_');
    }
    Some(name)
}

/// Names that differ in more than case, as SQL and JSON objects need them.
pub(crate) fn distinct(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut taken = std::collections::HashSet::new();
    let free = |name: String| {
        let numbered = (2..).map(|number| format!("{name}_{number}"));
        let mut tries = std::iter::once(name.clone()).chain(numbered);
        tries.find(|name| taken.insert(name.to_lowercase())).expect("numbers do not end")
    };
    names.map(free).collect()
}

fn unaccented(text: &str) -> String {
    const LETTERS: [(&str, &str); 20] = [
        ("àáâãäåāăą", "a"),
        ("çćč", "c"),
        ("ďđð", "d"),
        ("èéêëēėęě", "e"),
        ("ğ", "g"),
        ("ìíîïīı", "i"),
        ("łľ", "l"),
        ("ñńň", "n"),
        ("òóôõöøōő", "o"),
        ("ř", "r"),
        ("śšşș", "s"),
        ("ťţț", "t"),
        ("ùúûüūůű", "u"),
        ("ýÿ", "y"),
        ("źżž", "z"),
        ("ß", "ss"),
        ("æ", "ae"),
        ("œ", "oe"),
        ("þ", "th"),
        ("\u{feff}\u{200b}", ""),
    ];
    let mut plain = String::new();
    for char in text.chars().filter(|char| !('\u{300}'..='\u{36f}').contains(char)) {
        let lower = char.to_lowercase().next().unwrap_or(char);
        match LETTERS.iter().find(|(accented, _)| !char.is_ascii() && accented.contains(lower)) {
            Some((_, letters)) if lower == char => plain.push_str(letters),
            Some((_, letters)) => plain.push_str(&letters.to_uppercase()),
            None => plain.push(char),
        }
    }
    plain
}
