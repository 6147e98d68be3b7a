//! The errors of derives for wrong attributes and shapes. They are ours, not the compiler's.

use quorate_schema::{Class, Enum};

#[derive(Class)]
#[class(crate = "quorate_schema", indx(tree(name)))]
struct Misspelled {
    name: String,
}

#[derive(Class)]
#[class(crate = "quorate_schema", index(tree(nmae)))]
struct UnknownField {
    name: String,
}

#[derive(Class)]
#[class(crate = "quorate_schema", index(unique))]
struct NoKey {
    name: String,
}

#[derive(Class)]
#[class(crate = "quorate_schema")]
struct UnknownAttribute {
    #[class(chars = 4)]
    name: String,
}

#[derive(Class)]
#[class(crate = "quorate_schema")]
struct Tuple(i32);

#[derive(Enum)]
#[class(crate = "quorate_schema")]
enum WithData {
    A(i32),
}

#[derive(Class)]
#[class(crate = "quorate_schema", index(clustered, hash(a)))]
struct ClusteredHash {
    a: u32,
}

#[derive(Class)]
#[class(crate = "quorate_schema", index(clustered, tree(a)), index(clustered, tree(a desc)))]
struct ClusteredTwice {
    a: u32,
}

fn main() {}
