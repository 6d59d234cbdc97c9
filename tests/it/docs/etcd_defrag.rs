//! The table that maps the flags of etcd-defrag to those of etcdtop.

use std::path::Path;

use etcdtop::cli::Cli;

#[test]
fn table_of_flags_names_only_flags_that_exist() {
    let page = std::fs::read_to_string(Path::new("docs/guides/from-etcd-defrag.md")).unwrap();
    let mut grammar = Cli::grammar();
    grammar.build();
    let defrag = grammar.find_subcommand("defrag").unwrap();
    let rows = page.lines().filter(|line| line.starts_with("| `--"));
    let cells = rows.map(|row| row.split('|').nth(2).unwrap());
    let names: Vec<_> =
        cells.flat_map(|cell| cell.split('`')).filter_map(|word| word.strip_prefix("--")).collect();
    assert!(names.len() >= 5, "{names:?}");
    for name in names {
        assert!(defrag.get_arguments().any(|flag| flag.get_long() == Some(name)), "--{name}");
    }
}
