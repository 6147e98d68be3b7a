//! Whether a worker's or guest's program fits the database that it finds.

use std::collections::BTreeMap;

use quorate::Dictionary as Schema;
use quorate::schema::FieldDef;

/// A sentence on the first declaration of the program that the database does not have alike.
pub(crate) fn first(program: &Schema, database: &Schema) -> Option<String> {
    let found: BTreeMap<String, String> = declarations(database).into_iter().collect();
    declarations(program).into_iter().find_map(|(name, wanted)| {
        let there = match found.get(&name) {
            Some(other) if *other == wanted => return None,
            Some(other) => format!("the database declares it as {other}"),
            None => "the database does not have it".to_owned(),
        };
        Some(format!("this application declares {name} as {wanted}, but {there}"))
    })
}

/// Each name with its meaning. Defaults are left out, since the database's count.
fn declarations(schema: &Schema) -> Vec<(String, String)> {
    let field = |owner: &str, field: &FieldDef| {
        let nullable = if field.nullable { "nullable " } else { "" };
        (format!("{owner}.{}", field.name), format!("{nullable}{}", field.ty.display(schema)))
    };
    let mut all = Vec::new();
    for class in schema.live_classes() {
        all.push((class.name.clone(), "a class".to_owned()));
        all.extend(schema.shown_fields(class).map(|(_, it)| field(&class.name, it)));
        // Apart from the type, since a program that declares a string can use such a field too.
        for (id, it) in schema.shown_fields(class) {
            let name = format!("the type of {}.{}", class.name, it.name);
            let word = schema.text_type(class.id, id).map(|it| it.word().to_owned());
            all.extend(word.map(|word| (name, word)));
        }
        let indexes = class.indexes.iter();
        for index in indexes.filter(|index| !schema.is_hidden(class, index.parts[0].path[0])) {
            all.push((format!("the index {}.{}", class.name, index.name), schema.index_ddl(index)));
            if let Some(suffix) = schema.key_suffix(index) {
                let name = format!("the suffix of the index {}.{}", class.name, index.name);
                all.push((name, format!("then {}", class.fields[suffix.0 as usize].name)));
            }
        }
    }
    // Names that end with two underscores only record changes of the schema.
    for declared in schema.structs().iter().filter(|it| !it.name.ends_with("__")) {
        let fields = declared.fields.iter().filter(|it| !it.is_placeholder());
        all.extend(fields.map(|it| field(&declared.name, it)));
    }
    for declared in schema.enums().iter().filter(|it| !it.name.ends_with("__")) {
        let members = declared.members.iter().map(|(name, _)| format!("{}.{name}", declared.name));
        all.extend(members.map(|name| (name, "a member".to_owned())));
    }
    all
}
