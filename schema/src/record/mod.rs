//! Records as bytes: the *image* of a record, in which equal values are equal bytes.
//!
//! `layout` says where the fields of a class stand in an image, and checks images from outside.
//! `encode` makes an image from values, `read` and `place` read one without a copy, and `slim`
//! leaves out what an older image has. `plain` and `item` have the bytes of single values.
//! `part` and `offsets` serve the C interface.

pub(crate) mod encode;
mod item;
pub(crate) mod layout;
pub(crate) mod offsets;
pub(crate) mod part;
pub(crate) mod place;
pub(crate) mod plain;
pub(crate) mod read;
pub(crate) mod slim;
