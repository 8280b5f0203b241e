//! Reading files with one `NAME=VALUE` on each line.

use client::internals::env_file::parse;

#[test]
fn files_are_read_as_people_write_them() {
    for (text, expected) in [
        (
            "# x\n\nA=1\n B = \"two = 2\" \nC='3'\nD=\n",
            vec![("A", "1"), ("B", "two = 2"), ("C", "3"), ("D", "")],
        ),
        ("# mine\r\nA=val\r\n", vec![("A", "val")]),
        ("# mine\rA=1\rB='x\ry'\rC=3\n", vec![("A", "1"), ("B", "x\ny"), ("C", "3")]),
        ("A=val # remark\nB=a#b\nC= # fill in", vec![("A", "val"), ("B", "a#b"), ("C", "")]),
        ("export A=\"val\" # remark\na_b='#1'\n", vec![("A", "val"), ("A_B", "#1")]),
        (
            "A=\"one\ntwo\"\nB='-----\r\nx=\r\n-----'\nC=3",
            vec![("A", "one\ntwo"), ("B", "-----\nx=\n-----"), ("C", "3")],
        ),
        (
            r#"A="a\nb\"c\\d\e"
B='a\nb'"#,
            vec![("A", "a\nb\"c\\d\\e"), ("B", "a\\nb")],
        ),
        ("A=\"a\"b\"\nB=\"open\nC=$A\n", vec![("A", "a\"b"), ("B", "\"open"), ("C", "$A")]),
    ] {
        let expected: Vec<_> = expected.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect();
        assert_eq!(parse(text), Ok(expected), "{text}");
    }
    for (text, line) in [
        ("A=1\nhunter2\n", "line 2:"),
        ("A='1\n2'\nhunter 2=x\n", "line 3:"),
        ("=x", "line 1:"),
        ("A=1\rhunter2", "line 2:"),
    ] {
        let wrong = parse(text).unwrap_err().to_string();
        assert!(wrong.starts_with(line) && !wrong.contains("hunter"), "{wrong}");
    }
}
