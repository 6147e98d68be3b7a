//! Stands in for the C compiler's own headers, which are never read.

use super::numbers::{CHAR, Type};

const HEADERS: &str = "assert complex ctype dirent dlfcn endian errno fcntl fenv float inttypes \
    iso646 limits locale math mco mcocluster netdb poll pthread quorate sched semaphore setjmp \
    signal stdalign stdarg stdatomic stdbool stddef stdint stdio stdlib stdnoreturn string strings \
    syslog termios tgmath threads time uchar unistd wchar wctype";
const FOLDERS: [&str; 6] = ["sys/", "arpa/", "net/", "netinet/", "linux/", "asm/"];

/// How the names begin that a compiler defines, or that a system header commonly does.
const PREDEFINED: &str = "__linux __unix __GNUC __clang __STDC_ __x86_64 __aarch64 __LP64 _LP64 \
    __BYTE_ORDER __SIZEOF_ __WORDSIZE PATH_MAX NAME_MAX HOST_NAME_MAX IFNAMSIZ";

pub(super) fn is_predefined(name: &str) -> bool {
    PREDEFINED.split(' ').any(|start| name.starts_with(start))
}

/// The definitions of a well-known header, a line each. None for any other file.
pub(super) fn definitions(file: &str) -> Option<String> {
    let mut out = String::new();
    match file.strip_suffix(".h")? {
        "stdbool" => out.push_str("true 1\nfalse 0"),
        "stdint" | "inttypes" | "mco" | "mcocluster" => {
            for (bits, signed, unsigned) in
                [(8, "", ""), (16, "", ""), (32, "", "U"), (64, "L", "UL")]
            {
                limits(&mut out, &format!("INT{bits}"), &format!("UINT{bits}"), bits);
                put!(out, "INT{bits}_C(n) n ## {signed}\nUINT{bits}_C(n) n ## {unsigned}");
            }
            limits(&mut out, "INTMAX", "UINTMAX", 64);
            limits(&mut out, "INTPTR", "UINTPTR", 64);
            limits(&mut out, "PTRDIFF", "SIZE", 64);
        }
        "limits" => {
            for (name, bits) in [("SHRT", 16), ("INT", 32), ("LONG", 64), ("LLONG", 64)] {
                limits(&mut out, name, &format!("U{name}"), bits);
            }
            limits(&mut out, "SCHAR", "UCHAR", 8);
            let least = if CHAR == Type::Signed(8) { -128 } else { 0 };
            put!(out, "CHAR_BIT 8\nCHAR_MIN ({least})\nCHAR_MAX {}", least + 255);
        }
        name if HEADERS.split(' ').any(|known| known == name) => {}
        name if FOLDERS.iter().any(|folder| name.starts_with(folder)) => {}
        _ => return None,
    }
    Some(out)
}

fn limits(out: &mut String, signed: &str, unsigned: &str, bits: u32) {
    let (most, suffix) = (u64::MAX >> (64 - bits), if bits < 32 { "" } else { "U" });
    put!(out, "{signed}_MAX {0}\n{signed}_MIN (-{0} - 1)", most / 2);
    put!(out, "{unsigned}_MAX {most}{suffix}");
}
