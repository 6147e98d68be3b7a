//! Files as people have them, imported and compared with the values that they mean.

use std::fs;

use clap::{Args, FromArgMatches};
use quorate::{Database, Dictionary, Isolation, Options, Value};

use super::export::export;
use super::import::import;

const SALES: &str = "class Sale { string item_name; nullable double price; nullable date day; };";

const SOLD: &str = "item_name,price,day\nCafé,1234.5,2024-02-01\n\"a;b\",-0.25,2024-12-31\n";

fn database(classes: &str) -> Database {
    let dictionary = Dictionary::parse(&format!("declare database d; {classes}")).expect(classes);
    Database::open("d", dictionary, Options::default()).expect("it opens")
}

fn options<T: Args + FromArgMatches>(words: &[&str]) -> T {
    let command = T::augment_args(clap::Command::new("test").no_binary_name(true));
    T::from_arg_matches(&command.get_matches_from(words.iter().chain(&["--quiet"]))).expect("good")
}

/// The summary with the notes, or the error.
fn imported(database: &Database, bytes: impl AsRef<[u8]>, flags: &str) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, bytes).expect("it is written");
    let path = file.path().to_str().expect("it is text");
    let words: Vec<&str> = [path].into_iter().chain(flags.split_whitespace()).collect();
    let done = import(database, None, &options(&words)).map_err(|failure| failure.message)?;
    Ok(format!("{}\n{}", done.summary, done.notes.join("\n")))
}

fn exported(database: &Database, table: &str, name: &str) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join(name);
    export(database, &options(&[table, file.to_str().expect("it is text")])).expect("it works");
    fs::read_to_string(file).expect("it is there")
}

#[test]
fn every_way_of_saving_gives_the_same_rows() {
    let german = "Item Name;PRICE;Day\r\nCafé;1.234,5;01.02.2024\r\n\r\n\"a;b\";-0,25;31.12.2024";
    let wide: Vec<u8> = german.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let files: [Vec<u8>; 11] = [
        SOLD.into(),
        format!("\u{feff}sep=;\n{german}").into(),
        format!("Sales of 2024;;\n;;\n{german}\n;;\n\x1a").into(),
        [&[0xff, 0xfe], &wide[..]].concat(),
        wide,
        encoding_rs::WINDOWS_1252.encode(german).0.into(),
        "day\titemName\tprice\t\r2/1/2024\tCafé\t1,234.50\t\r12/31/2024\ta;b\t(0.25)\r".into(),
        "item_name, price, day\nCafé, \"1,234.5\", 1 Feb 2024\na;b, -.25, 2024/12/31,,\n".into(),
        r#"[{"item_name": "Caf\u00e9", "price": 1234.5, "day": "2024-02-01"},
            {"day": "2024-12-31", "item_name": "a;b", "price": "-0.25"},]"#
            .into(),
        "{\"Item Name\":\"Café\",\"price\":1.2345e3,\"day\":\"1/2/2024\"}\n\n\
         {\"Item Name\":\"a;b\",\"price\":-0.25,\"day\":\"31/12/2024\"}"
            .into(),
        r#"{"n": 2, "data": [{"item_name": "Café", "price": 1234.5, "day": "2024-02-01"},
            {"item_name": "a;b", "price": -0.25, "day": "2024-12-31"}], "next": null}"#
            .into(),
    ];
    for file in files {
        let (database, text) = (database(SALES), String::from_utf8_lossy(&file));
        imported(&database, &file, "sale").expect(&text);
        assert_eq!(exported(&database, "Sale", "a.csv"), SOLD, "{text}");
    }
}

#[test]
fn an_unclear_file_names_its_place_and_the_option_that_decides() {
    for (file, place, option, row) in [
        ("item_name;price\na;1.234", "line 2, column 2", "--decimal comma", "a,1234.0,"),
        ("item_name,price\na,\"1,234\"", "line 2, column 2", "--decimal point", "a,1234.0,"),
        ("item_name,day\n\na,1/2/2024", "line 3, column 2", "--dates mdy", "a,,2024-01-02"),
        ("item_name,day\na,13/2/24", "line 2, column 2", "--dates dmy", "a,,2024-02-13"),
        ("item_name,price,day\na,1", "line 2, column 3", "--fill", "a,1.0,"),
        ("item_name,price\na,1\nb,c,2", "line 3, column 3", "--skip-bad-rows", "a,1.0,"),
        ("item_name,price\na,1\nTotal,1", "line 3", "--to-line 2", "a,1.0,"),
        ("item_name,cost\na,1", "column 2", "--ignore 2", "a,,"),
        ("a,1,2024-01-02", "line 1, column 2", "--no-header", "a,1.0,2024-01-02"),
    ] {
        let database = database(SALES);
        let error = imported(&database, file, "Sale").expect_err(file);
        assert!(error.contains(place) && error.contains(option), "{error}");
        imported(&database, file, &format!("Sale {option}")).expect(file);
        assert_eq!(exported(&database, "Sale", "a.csv"), format!("item_name,price,day\n{row}\n"));
    }
}

#[test]
fn a_damaged_file_is_refused_with_its_place_and_nothing_is_written() {
    let late = format!("item_name,price\n{}b,much\n", "a,1\n".repeat(20));
    let deep = format!("{{\"item_name\":{}", "[".repeat(100_000));
    for (file, expected) in [
        (&b"item_name,price\n\"a,1\nb,2\n"[..], "line 2, character 1: this quote is never closed"),
        (b"item_name,price\n\"a\"b\",1\n", "line 2, character 4"),
        (
            b"item_name;price\na;1.5\nb;2,5\n",
            "\"2,5\" has a different format from \"1.5\" in line 2",
        ),
        (b"item_name\n\xc3\xa9\xc3\xa9\xc3\xa9\nb\xff\n", "line 3, character 2: these bytes"),
        (b"[{\"price\": 1},\n {\"price\": 2", "line 2, character 13"),
        (b"{\"price\": 1, \"price\": 2}", "duplicate key \"price\""),
        (b"PK\x03\x04", "save the sheet as CSV"),
        (b"", "no rows"),
        (late.as_bytes(), "line 22, column 2 (\"price\"): \"much\" is not a number"),
        (deep.as_bytes(), "nested"),
    ] {
        let database = database(SALES);
        let error = imported(&database, file, "Sale").expect_err(expected);
        assert!(error.contains(expected), "{error}");
        assert_eq!(database.statistics().classes[0].records, 0, "{error}");
    }
}

#[test]
fn a_failure_midway_says_which_rows_stay_and_where_to_go_on() {
    let database = database("class N { int4 n; unique tree<n> by_n; };");
    let error = imported(&database, "n\n1\n2\n3\n4\n5\n6\n1\n8\n", "N").expect_err("1 is twice");
    assert!(error.contains("line 8: duplicate key"), "{error}");
    assert!(
        error.contains("Wrote 5 rows, up to line 6. To continue, pass --from-line 7"),
        "{error}"
    );
    imported(&database, "n\n1\n2\n3\n4\n5\n6\n7\n8\n", "N --from-line 7").expect("it is mended");
    assert_eq!(exported(&database, "N", "a.csv"), "n\n1\n2\n3\n4\n5\n6\n7\n8\n");
}

#[test]
fn a_new_table_gets_types_that_lose_nothing() {
    let database = database("");
    let file = "Zip;Größe (m);n;ok;day;at;phone;huge;land;n\n\
                01067;1,5;NA;true;2024-02-01;2024-02-01T10:00+01:00;\
                +4912;99999999999999999999;NA;\n\
                10115;2;-3;FALSE;;2024-02-02;+4913;1;DE;\n";
    let told = imported(&database, file, "T").expect("it is clear");
    let types = "(Zip string, Grosse_m double, n int8, ok boolean, day date, at datetime, \
                 phone string, huge string, land string, n_2 string)";
    assert!(told.contains(types) && told.contains("\"NA\" was read as a missing value"), "{told}");
    let first = "01067,1.5,,true,2024-02-01,2024-02-01T09:00:00Z,+4912,99999999999999999999,NA,";
    assert_eq!(exported(&database, "T", "a.csv").lines().nth(1), Some(first));
}

const EVERY_TYPE: &str = "enum E { a, b = 7 }; struct P { double x; nullable string s; };
    class Other { string k; date d; unique tree<k, d> by_k; };
    class All { int4 id; boolean b; int1 i; uint8 u; float f; nullable double d; nullable string s;
        char<4> c; binary y; date day; time t; datetime at; E e; P p; vector<P> v; int2 two[2];
        ref<Other> other; ref<All> next; unique hash<id> by_id; };
    class One { nullable string s; };";

fn fill(database: &Database) {
    let texts = ["", " a ", "\\N", "NULL", "a,\"b\"\r\n\0\x1b;東", "007", "\n"];
    let doubles = [f64::NAN, f64::NEG_INFINITY, -0.0, 5e-324, f64::MAX, 1.234, 0.1 + 0.2];
    let filled = database.transact(Isolation::Snapshot, |transaction| {
        let other = transaction.insert_values("Other", &[("k", "k".into())])?.reference();
        let last = transaction.insert_values("All", &[("id", Value::Signed(-1))])?;
        transaction.insert_values("One", &[])?;
        for (id, (text, double)) in (0..).zip(texts.into_iter().zip(doubles)) {
            let point = Value::Struct(vec![Value::Double(double), text.into()]);
            let is_even = id % 2 == 0;
            let values = [
                ("id", Value::Signed(id)),
                ("b", Value::Boolean(is_even)),
                ("i", Value::Signed(-128)),
                ("u", Value::Unsigned(u64::MAX)),
                ("f", Value::Float(0.1)),
                ("d", Value::Double(double)),
                ("s", text.into()),
                ("y", Value::Bytes(text.into())),
                ("day", Value::Date(if is_even { i32::MIN } else { i32::MAX })),
                ("t", Value::Time(86_399_999_999_999)),
                ("at", Value::DateTime(if is_even { i64::MIN } else { i64::MAX })),
                ("e", Value::Enum(7)),
                ("v", Value::List(vec![point.clone(); 2])),
                ("p", point),
                ("other", Value::Ref(other)),
            ];
            let new = transaction.insert_values("All", &values)?;
            transaction.update_fields(last, &[("next", Value::Ref(new.reference()))])?;
            transaction.insert_values("One", &[("s", text.into())])?;
        }
        Ok(())
    });
    filled.expect("it commits");
}

/// All values as Rust prints them. A reference is the first field of its record.
fn content(database: &Database, table: &str) -> Vec<String> {
    let read = database.transact(Isolation::Snapshot, |transaction| {
        let mut all = Vec::new();
        for (_, record) in transaction.scan(table)? {
            for field in &record.class().fields {
                let mut value = record.value(&field.name)?;
                if let (Value::Ref(to), quorate::schema::Type::Ref(class)) = (&value, &field.ty) {
                    let target =
                        transaction.record(quorate::Handle::from_reference(*class, *to))?;
                    value = target.expect("it exists").field(quorate::schema::FieldId(0))?;
                }
                all.push(format!("{value:?}"));
            }
        }
        Ok(all)
    });
    read.expect("it is read")
}

#[test]
fn every_type_survives_export_and_import() {
    let original = database(EVERY_TYPE);
    fill(&original);
    for name in ["a.csv", "a.tsv", "a.json", "a.jsonl"] {
        let copy = database(EVERY_TYPE);
        for table in ["Other", "All", "One"] {
            let file = exported(&original, table, name);
            imported(&copy, &file, table).expect(&file);
            assert_eq!(content(&copy, table), content(&original, table), "{file}");
        }
    }
}

/// The type and the exported cells of the column `v` of a new table.
fn column(cells: &[&str], flags: &str) -> Result<String, String> {
    let (database, rows) = (database(""), cells.iter().map(|cell| format!("a,\"{cell}\"\n")));
    let told =
        imported(&database, format!("k,v\n{}", rows.collect::<String>()), &format!("T {flags}"))?;
    let ty = told.split_once(", v ").and_then(|(_, rest)| rest.split_once(')')).expect(&told).0;
    let file = exported(&database, "T", "a.csv").replace('"', "");
    let cells: Vec<_> = file.lines().skip(1).map(|line| &line[2..]).collect();
    Ok(format!("{ty} {}", cells.join(" ")))
}

#[test]
fn a_spelling_that_a_type_would_lose_stays_text() {
    for cells in [
        &["1.10", "1.1"][..],
        &["3.9", "3.10", "3.11", "4"],
        &["250.00", "250.0", "250.01"],
        &["12e3", "4711"],
        &["1.", "2."],
        &["9007199254740993", "0.5"],
        &["1234567890123456.78"],
        &["0.1234567890123456789"],
        &["1e-400", "0.5"],
        &["2024.1.2", "2024.3.1"],
        &["1,2,2024"],
        &["4711-1-2"],
    ] {
        assert_eq!(column(cells, ""), Ok(format!("string {}", cells.join(" "))));
    }
    let database = database("");
    imported(&database, "Version\n1.10\n2.20\n", "T").expect("it is clear");
    assert_eq!(exported(&database, "T", "a.csv"), "Version\n1.10\n2.20\n");
}

#[test]
fn amounts_and_dates_keep_their_types() {
    for (cells, flags, expected) in [
        (&["1.10", "2.25", "3"][..], "", "double 1.1 2.25 3.0"),
        (&["1.50", "2.5", "3.05"], "", "double 1.5 2.5 3.05"),
        (&["1.10", "1.1"], "--decimal point", "double 1.1 1.1"),
        (&["1e3", "0.5"], "", "double 1000.0 0.5"),
        (&["0.10000000000000001", "1.000000000000000056e-01"], "", "double 0.1 0.1"),
        (&["1,2", "3,05"], "", "double 1.2 3.05"),
        (&["1,234,567", "100,200"], "", "int8 1234567 100200"),
        (&["2024.01.02", "1.2.2024", "2024-1-2"], "", "date 2024-01-02 2024-02-01 2024-01-02"),
    ] {
        assert_eq!(column(cells, flags).as_deref(), Ok(expected));
    }
}

#[test]
fn a_cell_that_may_be_a_list_or_a_code_stops_the_import() {
    for (cell, sign, number) in [
        ("1,2", "comma", "double 1.2"),
        ("100,200,300", "point", "int8 100200300"),
        ("10.100.200", "comma", "int8 10100200"),
        ("555 123", "point", "int8 555123"),
        ("2-", "point", "int8 -2"),
        ("(0.25)", "point", "double -0.25"),
    ] {
        let error = column(&[cell], "").expect_err(cell);
        assert!(error.contains("--text") && error.ends_with("Nothing was written."), "{error}");
        assert_eq!(column(&[cell], "--text v"), Ok(format!("string {cell}")));
        assert_eq!(column(&[cell], &format!("--decimal {sign}")).as_deref(), Ok(number));
    }
    column(&["1,2", "5,100", "7"], "").expect_err("all of them may be lists");
}

#[test]
fn lines_above_a_header_are_left_out_only_if_they_cannot_be_rows() {
    for (file, rows) in [
        ("name\nAnna\nBob\nSmith, John\nLee, Tom\nIto, Ken\n", 5),
        ("place\nMain St, Graz, AT\nHigh St, Bath, GB\n", 2),
        ("tags\nred\nred,green,blue\nred,blue,grey\nblue,red,tan\n", 4),
        ("name,,,\nAnna,a,b,c\nBob,d,e,f\n", 2),
    ] {
        let database = database("");
        let error = imported(&database, file, "T").expect_err(file);
        assert!(error.contains("--header 1 to keep all rows"), "{error}");
        let told = imported(&database, file, "T --header 1").expect(file);
        assert!(told.contains(&format!("imported {rows} rows")), "{told}");
    }
    for file in ["Sales\na,b,c\nx,y,1\n", "Sales\n\na,b,c\nx,y,z\n", "# sales\na,b,c\nx,y,z\n"] {
        let told = imported(&database(""), file, "T").expect(file);
        assert!(told.contains("(a string, b string, c ") && told.contains("1 row"), "{told}");
    }
}

#[test]
fn no_value_is_dropped_or_bent_to_fit() {
    let database = database("enum G { A, in_work }; struct P { int4 x; }; class E { G g; P p; };");
    let order = r#"{"id": 7, "customer": "Anna", "items": [{"n": 1}, {"n": 2}]}"#;
    for (file, flags, expected) in [
        ("g\nA+\n", "E", "\"A+\" is not one of"),
        (r#"{"g": "A", "p": {"x": 1, "X": 2}}"#, "E", "two keys"),
        (order, "T", "--format jsonl"),
    ] {
        let error = imported(&database, file, flags).expect_err(file);
        assert!(error.contains(expected), "{error}");
    }
    imported(&database, "g\nIn Work\n", "E").expect("only the spelling differs");
    assert!(imported(&database, order, "T --format jsonl").expect("a row").contains("customer"));
    let told = imported(&database, "n\n1\n\n3\n\n", "Gaps").expect("it is clear");
    assert!(told.contains("empty rows were skipped, the first in line 3"), "{told}");
    imported(&database, "a ,b\n x, y \n", "Spaces").expect("a stray space");
    assert_eq!(exported(&database, "Spaces", "a.csv"), "a,b\n\" x\",\" y \"\n");
}

#[test]
fn headers_of_any_script_name_their_fields() {
    let database = database("");
    let file = "Имя,Цена (USD),名前,ชื่อ,क्रम,2024年,Größe\na,b,c,d,e,f,g\n";
    for _ in 0..2 {
        imported(&database, file, "T").expect("into a new table, then into the same");
    }
    let names = "Имя,Цена_USD,名前,ชื่อ,क्रम,_2024年,Grosse";
    assert_eq!(exported(&database, "T", "a.csv").lines().next(), Some(names));
}

#[test]
fn rows_without_an_integer_primary_key_are_numbered() {
    let database = database("class N { int8 id; string s; unique tree<id> primary_key; };");
    imported(&database, "s\na\nb\nc\nd\ne\nf\ng\n", "N").expect("several transactions");
    imported(&database, "id,s\n20,h\n,i\n10,j\n,k\n,l\n", "N").expect("some keys are given");
    let rows = "id,s 1,a 2,b 3,c 4,d 5,e 6,f 7,g 20,h 21,i 10,j 22,k 23,l ";
    assert_eq!(exported(&database, "N", "a.csv").replace('\n', " "), rows);
    let error = imported(&database, format!("id,s\n{},m\n,n\n", i64::MAX), "N").expect_err("full");
    assert!(error.contains("line 3: cannot generate a value for id"), "{error}");
}

#[test]
fn a_file_for_spreadsheets_has_no_formulas_and_can_be_read_back() {
    let classes = "class F { string s; int4 n; };";
    let (original, copy) = (database(classes), database(classes));
    let plain = "s,n\n=1+1,-1\n+49,2\n-x,3\n@a,4\n\"\t=a\",5\n\" =a\",6\n'=a,7\n'a,8\na=b,9\n";
    imported(&original, plain, "F").expect("it is clear");
    let folder = tempfile::tempdir().expect("a folder");
    let written = |flags: &[&str]| {
        let file = folder.path().join("a.csv");
        let words = [&["F", file.to_str().expect("it is text"), "--force"], flags].concat();
        export(&original, &options(&words)).expect("it works");
        fs::read_to_string(file).expect("it is there")
    };
    let guarded = "s,n\n'=1+1,-1\n'+49,2\n'-x,3\n'@a,4\n\"'\t=a\",5\n' =a,6\n''=a,7\n'a,8\na=b,9\n";
    assert_eq!((written(&[]), written(&["--guard"])), (plain.into(), guarded.into()));
    assert_eq!(written(&["--bom"]), format!("\u{feff}{guarded}"));
    assert_eq!(written(&["--bom", "--no-guard"]), format!("\u{feff}{plain}"));
    imported(&copy, written(&["--bom"]), "F --unguard").expect("it is clear");
    assert_eq!(exported(&copy, "F", "a.csv"), plain);
    assert!(imported(&copy, guarded, "F").expect("it is clear").contains("--unguard"));
}

#[test]
fn a_negative_decimal_stays_a_number_for_spreadsheets_and_a_string_in_json() {
    let database = database(
        "class K { decimal k; string s; unique tree<k> by_k; }; class R { ref<K> of; uuid id; };",
    );
    let id = "0a1b2c3d-0000-4000-8000-00000000000a";
    imported(&database, "k,s\n-2.50,-2.50\n", "K").expect("it is clear");
    imported(&database, format!("of,id\n-2.5,{id}\n"), "R").expect("it is clear");
    let folder = tempfile::tempdir().expect("a folder");
    let guarded = |table: &str| {
        let file = folder.path().join(table);
        let words = [table, file.to_str().expect("it is text"), "--guard"];
        export(&database, &options(&words)).expect("it works");
        fs::read_to_string(file).expect("it is there")
    };
    assert_eq!(guarded("K"), "k,s\n-2.50,'-2.50\n");
    assert_eq!(guarded("R"), format!("of,id\n-2.50,{id}\n"));
    assert_eq!(exported(&database, "K", "a.jsonl"), "{\"k\":\"-2.50\",\"s\":\"-2.50\"}\n");
}

#[test]
fn an_export_with_three_decimal_places_is_read_back() {
    let classes = "class B { decimal total; double rate; int4 n; };";
    let (original, rows) = (database(classes), "total,rate,n\n1.250,1.125,1\n-2.500,2.375,2\n");
    imported(&original, rows, "B").expect("it has commas");
    for name in ["a.csv", "a.tsv", "a.json"] {
        let copy = database(classes);
        let told = imported(&copy, exported(&original, "B", name), "B").expect(name);
        assert!(told.contains("was read with a decimal point"), "{told}");
        assert_eq!(exported(&copy, "B", "a.csv"), rows);
    }
    // No export looks like these, and a spreadsheet may mean thousands.
    for file in ["Total\tn\n1.250\t1", "total\trate\tn\n1\t1\t1.000", "total;rate;n\n1.250;1;1"] {
        let error = imported(&database(classes), file, "B").expect_err(file);
        assert!(error.contains("is ambiguous"), "{error}");
    }
    let copy = database(classes);
    imported(&copy, "total\trate\tn\n1.250\t0,5\t1", "B").expect("the rate decides");
    assert_eq!(exported(&copy, "B", "a.csv"), "total,rate,n\n1250,0.5,1\n");
}

#[test]
fn rows_added_to_others_get_new_autoids_unless_the_option_keeps_them() {
    let database = database("class A { autoid id; string s; unique tree<id> by_id; };");
    imported(&database, "s\na\nb\nc\n", "A").expect("it is clear");
    let told = imported(&database, "id,s\n1,d\n2,e\n3,f\n", "A --from-line 3").expect("new ones");
    assert!(told.contains("imported 2 rows") && told.contains("got new numbers"), "{told}");
    imported(&database, "id,s\n20,g\n", "A --keep-autoids").expect("the number is free");
    let error = imported(&database, "id,s\n1,h\n", "A --keep-autoids").expect_err("it is taken");
    assert!(error.contains("duplicate key"), "{error}");
    assert_eq!(exported(&database, "A", "a.csv"), "id,s\n1,a\n2,b\n3,c\n4,e\n5,f\n20,g\n");
}

#[test]
fn an_import_that_kept_autoids_names_the_option_that_goes_on_with_them() {
    let database = database("class A { autoid id; unique tree<id> by_id; };");
    let error = imported(&database, "id\n2\n4\n6\n8\n10\n2\n14\n", "A").expect_err("2 is twice");
    assert!(error.contains("To continue, pass --from-line 7 --keep-autoids"), "{error}");
    let mended = "id\n2\n4\n6\n8\n10\n12\n14\n";
    imported(&database, mended, "A --from-line 7 --keep-autoids").expect("it is mended");
    assert_eq!(exported(&database, "A", "a.csv"), mended);
}

#[test]
fn a_numeric_column_refuses_a_number_that_it_would_round() {
    let database = database("");
    let mut session = quorate_sql::Session::new(&database).expect("a session");
    session.execute("CREATE TABLE t (n DECIMAL(20, 2) DEFAULT 7, r REAL)", ()).expect("a table");
    let late = format!("n\n{}9007199254740993\n", "1\n".repeat(20));
    for file in [
        "n\n12345678901234567.89\n",
        "n;r\n9.007.199.254.740.993,00;1\n",
        r#"{"n": 9007199254740993}"#,
        &late,
    ] {
        let error = imported(&database, file, "t").expect_err(file);
        assert!(error.contains("would round") && error.ends_with("No row was written."), "{error}");
    }
    let file =
        "n;r\n1.234,50;9007199254740993\n9007199254740993;1\n(0,1);\n1152921504606846976;\nNA;";
    let told = imported(&database, file, "t --skip-bad-rows").expect("one row is bad");
    assert!(told.contains("imported 4 rows into t, and left out 1 row"), "{told}");
    let rows = "n,r\n1234.5,9007199254740992.0\n-0.1,\n1.152921504606847e18,\n\\N,\\N\n";
    assert_eq!(exported(&database, "t", "a.csv"), rows);
    imported(&database, rows, "t").expect("an export can be read back");
}

#[test]
fn a_header_is_not_taken_for_a_title() {
    for (file, rows) in [
        ("name,,\nAnna,,\nBob,x,\nCarl,y,3\nDan,z,4\n", 4),
        ("name\nAnna\n\nSmith,John\nDoe,Jane\nRoe,Jim\n", 4),
    ] {
        let database = database("");
        let error = imported(&database, file, "T").expect_err(file);
        assert!(error.contains("--header 1 to keep all rows"), "{error}");
        let told = imported(&database, file, "T --header 1").expect(file);
        assert!(told.contains(&format!("imported {rows} rows")), "{told}");
    }
    let told = imported(&database(""), "Sales\nMay\n\na,b,c\nx,y,1\nx,y,2\n", "T").expect("titles");
    assert!(told.contains("(a string, b string, c int8)"), "{told}");
}

#[test]
fn the_header_tells_versions_from_amounts() {
    for (header, cells, ty) in [
        ("version", "2024.1001 1.1 1.10", "string"),
        ("Release", "-1 1.1 1.10", "string"),
        ("appVersion", "2024.1 2024.1000", "string"),
        ("price_version", "1.10 2.25", "string"),
        ("version_id", "1.10 2.25", "string"),
        ("price_code", "1.10 1.1", "string"),
        ("version", "1 2 3", "int8"),
        ("price", "1.10 1.1", "double"),
        ("UnitCost", "2.50 3.5 12", "double"),
        ("Subtotals", "19.90 4.5 7.25", "double"),
        ("amount_eur", "1.10 1.1", "double"),
        ("release_price", "1.10 1.1", "double"),
        ("conversion", "0.1230 0.25", "double"),
    ] {
        let file = format!("{header}\n{}\n", cells.replace(' ', "\n"));
        let told = imported(&database(""), &file, "T").expect(&file);
        assert!(told.contains(&format!("({header} {ty})")), "{told}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_row_that_no_record_holds_is_refused_before_the_table_is_made() {
        let database = database("");
        let cell = "7".repeat(quorate::schema::MAX_VARIABLE_BYTES);
        let error = imported(&database, format!("a,b\nx,y\nx,\"{cell}\"\n"), "T --separator ,")
            .expect_err("large");
        assert!(error.contains("line 3, column 2") && error.ends_with("Nothing was written."));
        assert!(database.dictionary().classes().is_empty());
    }
}
