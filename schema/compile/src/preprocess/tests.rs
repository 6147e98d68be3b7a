//! The preprocessor, on files in memory.

mod like_c;

use super::*;

const LANGUAGE: Language = Language::ExtremeDb { bytes: false };

struct Given<'t>(&'t [(&'t str, &'t str)]);

impl Files for Given<'_> {
    fn read(&self, path: &Path) -> io::Result<String> {
        let found = self.0.iter().find(|(name, _)| Path::new(name) == path);
        found.map(|(_, text)| (*text).to_owned()).ok_or(io::ErrorKind::NotFound.into())
    }

    fn identity(&self, path: &Path) -> PathBuf {
        path.to_owned()
    }
}

fn compiled(text: &str, files: &[(&str, &str)]) -> Result<Compiled, CompileError> {
    let text = format!("declare database d;\n{text}");
    compile_with_includes(Path::new("in/d.mco"), &text, LANGUAGE, &Given(files))
}

/// The schema that the generated code holds.
fn meaning(text: &str, files: &[(&str, &str)]) -> String {
    let source = &compiled(text, files).unwrap_or_else(|why| panic!("{text}\n{why}")).files[1].text;
    let literal = source.split_once("quorate_text[] = ").unwrap().1.split_once("\";\n").unwrap().0;
    let schema = literal.replace("\\n", "\n").replace("\\'", "'").replace('"', "");
    quorate_schema::Dictionary::parse(&schema).unwrap().to_ddl()
}

fn refusal(text: &str, files: &[(&str, &str)]) -> String {
    compiled(text, files).unwrap_err().to_string()
}

#[test]
fn expressions_have_the_values_of_c() {
    macro_rules! cases {
        ($($expression:expr),*) => { [$((stringify!($expression), i128::from($expression))),*] };
    }
    let same_in_rust = cases![2 + 3 * 4, (2 + 3) * 4, 9 - 3 - 2, -7 / 2, -7 % 4, 12 & 10 | 1];
    let others = [
        ("1 << 2 + 1 >> 1", 4),
        ("~0 ^ 5", -6),
        ("!7 + !0", 1),
        ("3 > 2 == 1", 1),
        ("2 <= 1 || 2 >= 2 && 1 != 1", 0),
        ("0 ? 1 / 0 : 1 ? 5 : 6", 5),
        ("1 || 1 % 0", 1),
        ("0x1Eul + 1U", 31),
        ("- -3", 3),
    ];
    for (expression, value) in same_in_rust.into_iter().chain(others) {
        let class = |default: &str| meaning(&format!("class A {{ int8 x = {default}; }};"), &[]);
        assert_eq!(class(expression), class(&value.to_string()), "{expression}");
    }
}

#[test]
fn an_expression_stands_wherever_a_number_does() {
    let text = "#define N 4\n#define SUM N + 1\n#define T (unsigned<N / 2>)\n#define F (-1.5e+3)
        enum E { p = 1 << N, q = -N };
        class A { char<N+1> a[SUM * 2]; vector<char<(N >> 1)>> b; T c; double d = F;
                  string e = 'N+1 # //'; hash<c> i[N * 10]; TTL_clock_time (N + 1) sec; };";
    let plain = "enum E { p = 16, q = -4 };
        class A { char<5> a[6]; vector<char<2>> b; unsigned<2> c; double d = -1.5e+3;
                  string e = 'N+1 # //'; hash<c> i[40]; TTL_clock_time 5 sec; };";
    assert_eq!(meaning(text, &[]), meaning(plain, &[]));
}

#[test]
fn one_branch_counts() {
    let text = "class A {\n#if V > 2 && defined(V)\n int1 a;\n#elif defined W || V == \\\n 2
        #  if 0\n it's no schema\n#error no\n#  else\n int1 b;\n#  endif
        #elifdef V\n int1 c;\n#else /* \n */\n int1 d;\n#endif\n};";
    for (defined, field) in [("V 3", "a"), ("V 2", "b"), ("W", "b"), ("V 1", "c"), ("X", "d")] {
        let plain = format!("class A {{ int1 {field}; }};");
        assert_eq!(meaning(&format!("#define {defined}\n{text}"), &[]), meaning(&plain, &[]));
    }
}

#[test]
fn files_are_found_beside_the_one_that_includes_them() {
    let files = [
        ("in/sub/a.mco", "#pragma once\n#include <b.h>\nclass A { char<N> x; };"),
        ("in/sub/b.h", "#ifndef N\n#define N 3\n#define MAX(a, b) a\n#include \"b.h\"\n#endif"),
    ];
    let text = "#define A_FILE \"sub/a.mco\"\n#include A_FILE\n#include \"sub/a.mco\"";
    assert_eq!(meaning(text, &files), meaning("class A { char<3> x; };", &[]));
    let source = &compiled(text, &files).unwrap().files[1].text;
    assert!(source.ends_with("// Included: \"sub/a.mco\"\n// Included: \"sub/b.h\"\n"), "{source}");
}

#[test]
fn errors_name_file_and_line() {
    let cases = [
        ("#include \"none\"", "in/none cannot be read"),
        ("#include \"x\"", "files nest deeper than 32"),
        ("#if 1", "no matching `#endif`"),
        ("#endif", "no matching `#if`"),
        ("#if", "condition is missing"),
        ("#if 1 2\n#endif", "unexpected `2` after the condition"),
        ("#if defined(\n#endif", "name is missing"),
        ("#error too old", "#error too old"),
        ("#pragma pop_macro(\"N\")", "#pragma is not supported"),
        ("class A { char<N+1> a; };", "`N` is not a number"),
        ("class A { char<1/0> a; };", "division by zero"),
        ("class A { char<(1 << 63) * 2> a; };", "64 bits"),
        ("class A { char<010+1> a; };", "octal"),
        ("class A { char<(1> a; };", "`a` is not a number"),
        ("class A { nothing a; };", "nothing"),
        ("class t { int1 a; };", "`t` has the name of a variable"),
    ];
    for (text, words) in cases {
        let error = refusal("#include \"x\"", &[("in/x", &format!("/*\n*/\n{text}"))]);
        assert!(error.starts_with("in/x:3: error: ") && error.contains(words), "{text}: {error}");
    }
    let error = refusal("#if 0\n#else if 1\n#endif", &[]);
    assert!(error.contains(":3: error: `#else` takes no condition"), "{error}");
}

#[test]
fn all_growth_has_a_limit() {
    let doubling: String = (0..30).map(|n| format!("#define D{} D{n} D{n}\n", n + 1)).collect();
    let long = format!("#define D0 '{}'\n{doubling}#if D30\n#endif", "x".repeat(1 << 16));
    let chain: String = (0..40).map(|n| format!("#define C{n} C{}\n", n + 1)).collect();
    let tree = "#ifndef STOP\n#include \"y\"\n#endif\n".repeat(100);
    let files = [("in/x", &*tree), ("in/y", &*"#include \"z\"\n".repeat(100)), ("in/z", "")];
    let cases = [
        (long, "bytes"),
        (format!("{chain}C0"), "macros nest deeper"),
        (format!("#if {}1", "(".repeat(10_000)), "expression nests deeper"),
        ("#include \"x\"".to_owned(), "more than 4096 files"),
    ];
    for (text, words) in cases {
        assert!(refusal(&text, &files).contains(words), "{words}");
    }
}

#[test]
fn a_schema_of_earlier_releases_gives_the_same_code() {
    let text = "#define N (010)\nclass A {\n#ifdef X\n int1 a;\n#elif 1\n int1 b;\n#else
        char<N> c;\n#endif\n};";
    let Compiled { files, warning } = compiled(text, &[]).unwrap();
    assert_eq!(files, compile(&format!("declare database d;\n{text}"), LANGUAGE).unwrap());
    assert!(warning.unwrap().starts_with("in/d.mco:6: warning: this #elif is ignored"));
    assert!(matches!(compiled("class A { nothing a; };", &[]), Err(CompileError::Schema(_))));
}

#[test]
fn no_text_causes_a_panic() {
    let parts = "\n#if |\n#define |\n#else|\n#endif|\n#include |defined|A|(|)|-|<|>>|?|:|0x|1e|9|\
                 18446744073709551615|*|/|\"|\\|\u{e9}|.|;|\n| |class A { char<|\
                 \n#define A(a, ...) |a|##|#|,|'|{|}|=|enum |typedef |class A { int4 x = ";
    let parts: Vec<_> = parts.split('|').collect();
    for seed in 0..3000_u64 {
        let part = |at: u64| xxhash_rust::xxh3::xxh3_64_with_seed(&at.to_le_bytes(), seed) as usize;
        let text: String = (0..seed % 12).map(|at| parts[part(at) % parts.len()]).collect();
        let _ = compiled("#include \"a.h\"", &[("in/a.h", &text)]);
        if let Err(CompileError::Located(lines)) = compiled(&text, &[]) {
            assert!(lines.iter().all(|line| line.starts_with("in/d.mco:")), "{text}");
        }
    }
}
