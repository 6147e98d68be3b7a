//! Values and headers of C. `bindings/c/tests/test_mco_headers.py` compares with a real compiler.

use super::{compiled, meaning, refusal};

fn warning(text: &str) -> String {
    compiled(text, &[]).unwrap().warning.unwrap_or_default()
}

#[test]
fn defaults_have_the_values_of_c() {
    let cases = [
        ("unsigned<4>", "0644", "420", "Earlier releases read 644"),
        ("int8", "-0x80000000", "2147483648", "Earlier releases read -2147483648"),
        ("int8", "1u - 2", "4294967295", "Earlier releases read -1"),
        ("int8", "-9223372036854775808", "-9223372036854775807 - 1", ""),
        ("int8", "1 << 40", "1099511627776", "overflows"),
        ("time", "1 << 31", "2147483648", "as in earlier releases"),
        ("int4", "09", "9", "stays 9"),
        ("int4", "~0u", "-1", ""),
        ("uint4", "1 << 31", "2147483648", ""),
        ("nullable uint1", "~0", "255", ""),
        ("uint2", "0600 | 044", "420", ""),
        ("uint1", "'A'", "65", ""),
        ("int4", "(unsigned char)0x1ff + sizeof(uint16_t)", "257", ""),
        ("double", "0.1f", "0.10000000149011612", ""),
        ("float", "1. / 4 + .5", "0.75", ""),
        ("boolean", "1", "true", ""),
        ("char<1>", "'A'", "'\\x41'", ""),
        ("string", "\"a\" \"\\102\"", "'aB'", ""),
        ("string", "\"\\060\"", "'0'", "octal escape"),
    ];
    let code = |text: &str| {
        let plain = super::preprocess("d".as_ref(), text, false, &super::Given(&[]));
        super::Dictionary::parse(plain.text.as_deref().unwrap_or(text)).unwrap().to_ddl()
    };
    for (ty, given, value, words) in cases {
        let class = |default| format!("class A {{ {ty} x = {default}; }};");
        let [found, wanted] = [given, value].map(|it| format!("declare database d; {}", class(it)));
        assert_eq!(code(&found), code(&wanted));
        let said = warning(&class(given));
        assert!(said.contains(words) && said.is_empty() == words.is_empty(), "{given}: {said}");
    }
    for field in ["int1 x = 200", "uint1 x = 255 + 1"] {
        assert!(refusal(&format!("class A {{ {field}; }};"), &[]).contains("does not fit"));
    }
}

#[test]
fn sizes_and_enums_keep_their_released_values() {
    let text =
        "#define N 010\nenum E { p = N, q };\nclass A { char<N> a[N]; E e = N; int4 i = N; };";
    let plain = "enum E { p = 10, q }; class A { char<10> a[10]; E e = p; int4 i = 8; };";
    for text in [text, &format!("{text}\n#if 1\n#endif")] {
        assert_eq!(meaning(text, &[]), meaning(plain, &[]));
        for line in [3, 4] {
            let words = format!("d.mco:{line}: warning: 010 is octal for 8 in C, but 10 here");
            assert!(warning(text).contains(&words), "{}", warning(text));
        }
    }
}

#[test]
fn a_condition_that_may_surprise_has_a_warning() {
    assert!(warning("#if -1 < 0u\n#error\n#endif").contains("is false, as in C"));
    assert!(warning("#ifdef __linux__\n#endif").contains("`__linux__` is undefined"));
    assert!(warning("#include <stdio.h>\n#if BUFSIZ\n#endif").contains("`BUFSIZ` is undefined"));
    assert!(warning("#if __has_attribute(x)\n#error\n#endif").contains("is undefined"));
    assert!(warning("#include <board.h>").contains("<board.h> was not found"));
    assert_eq!(warning("#undef __linux__\n#if __linux__ || 010 != 8\n#error\n#endif"), "");
}

#[test]
fn a_header_gives_only_what_the_schema_uses() {
    let header = "#include <stdint.h>\n#pragma pack(1)\n#define max(a, b) ((a) > (b) ? (a) : (b))
        extern \"C\" {
        typedef uint8_t byte; typedef void (*hook)(int);
        enum E { a = 'A', b = a + 1 }; enum unused { big = sizeof(struct max) };
        typedef enum { r = 0400, w = r >> 1 } mode; enum { N = max(max(1, 2),\n UINT8_C(3)) };
        struct max { char *p; int bits : 3; } one; struct P { float x; };
        static inline enum E f(int class) { return a; } static const int t[] = { 1, 2 };
        }";
    let text = "#include \"a.h\"\nclass A { E e = b; mode m; vector<P> p; char<N + 1> c[N];
        int4 max = (byte)-w; };";
    let plain = "enum E { a = 65, b }; enum mode { r = 256, w = 128 }; struct P { float x; };
        class A { E e = b; mode m; vector<P> p; char<4> c[3]; int4 max = 128; };";
    assert_eq!(meaning(text, &[("in/a.h", header)]), meaning(plain, &[]));
}

#[test]
fn a_header_hides_no_schema_text() {
    let (text, released) = ("#include \"a.h\"", "enum E { p }; struct S { int4 x; };");
    assert_eq!(meaning(text, &[("in/a.h", released)]), meaning(released, &[]));
    let class = "class A { int4 x; };";
    assert_eq!(meaning(text, &[("in/a.h", &format!("int f(); {class}"))]), meaning(class, &[]));
    for slip in ["clas A { int4 x; };", "int f(;", "/* ", "class A { string s = '\u{fdd0}'; };"] {
        let error = refusal(text, &[("in/a.h", &format!("int f(void);\n{slip}"))]);
        assert!(error.starts_with("in/a.h:2: error"), "{error}");
    }
}

#[test]
fn an_octal_default_changes_nothing_else_of_a_released_schema() {
    let class = "class A { uint4 k = 0644; IDX<k> by_k[9]; };";
    let source =
        |macros| compiled(&format!("{macros}\n{class}"), &[]).unwrap().files.pop().unwrap();
    assert!(!source("#define IDX hash").text.contains("unique"));
    assert!(source("#define IDX tree\n#define UNUSED 1 \\ ").text.contains("420"));
}

#[test]
fn the_arguments_of_macros_count_towards_the_limit() {
    let (name, uses) = ("L".repeat(100_000), "x ".repeat(1000));
    let text = format!("#define {name}\n#define F(x) {uses}\nF({name})");
    assert!(compiled(&text, &[]).unwrap_err().to_string().contains("exceeds"));
}
