//! Only `diagnose` edits a finding. Its constructor is private, but other modules must read its fields.

use std::fs;

use syn::visit::{self, Visit};
use syn::{Expr, ExprAssign, ExprBinary, ExprMethodCall, ExprReference, ItemMod, ItemStruct, Member};

use super::modules::{root, sources};

/// Collects the fields that code outside of tests writes to, each with the name before it: `a.b.c = 1` gives
/// `a.b` and `b.c`.
#[derive(Default)]
struct FieldWrites {
    written: Vec<(String, String)>,
    fields_of_finding: Vec<String>,
}

impl FieldWrites {
    /// Returns the last name of `place`.
    fn add(&mut self, place: &Expr) -> String {
        match place {
            Expr::Field(field) => {
                let owner = self.add(&field.base);
                let Member::Named(name) = &field.member else { return owner };
                self.written.push((owner, name.to_string()));
                name.to_string()
            }
            Expr::Index(index) => self.add(&index.expr),
            Expr::Path(path) => path.path.get_ident().map(ToString::to_string).unwrap_or_default(),
            _ => String::new(),
        }
    }
}

impl Visit<'_> for FieldWrites {
    fn visit_item_mod(&mut self, item: &ItemMod) {
        if item.ident != "tests" {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_item_struct(&mut self, item: &ItemStruct) {
        if item.ident == "Finding" {
            self.fields_of_finding.extend(
                item.fields
                    .iter()
                    .filter(|f| matches!(f.vis, syn::Visibility::Public(_)))
                    .filter_map(|f| Some(f.ident.as_ref()?.to_string())),
            );
        }
    }

    fn visit_expr_assign(&mut self, assignment: &ExprAssign) {
        self.add(&assignment.left);
        visit::visit_expr_assign(self, assignment);
    }

    fn visit_expr_binary(&mut self, binary: &ExprBinary) {
        if matches!(binary.op, syn::BinOp::BitOrAssign(_) | syn::BinOp::BitAndAssign(_)) {
            self.add(&binary.left);
        }
        visit::visit_expr_binary(self, binary);
    }

    fn visit_expr_reference(&mut self, reference: &ExprReference) {
        if reference.mutability.is_some() {
            self.add(&reference.expr);
        }
        visit::visit_expr_reference(self, reference);
    }

    fn visit_expr_method_call(&mut self, call: &ExprMethodCall) {
        let edits =
            ["clear", "clone_from", "extend", "insert", "mark_", "postpone", "push", "remove", "replace"];
        let name = call.method.to_string();
        if edits.iter().chain(&["retain", "take", "truncate"]).any(|start| name.starts_with(start)) {
            self.add(&call.receiver);
        }
        visit::visit_expr_method_call(self, call);
    }
}

fn visit_source(text: &str) -> FieldWrites {
    let mut writes = FieldWrites::default();
    writes.visit_file(&syn::parse_file(text).unwrap());
    writes
}

/// Returns the writes to a field that has the name of a field of `Finding`.
fn edits(text: &str) -> Vec<String> {
    /// These values are not findings, but some of their fields have the same names.
    const OTHER_OWNERS: [&str; 2] = ["self", "installation"];
    let fields =
        visit_source(&fs::read_to_string(root().join("src/diagnose/finding.rs")).unwrap()).fields_of_finding;
    let mut written = visit_source(text).written;
    written.retain(|(owner, field)| fields.contains(field) && !OTHER_OWNERS.contains(&owner.as_str()));
    written.iter().map(|(owner, field)| format!("{owner}.{field}")).collect()
}

#[test]
fn only_diagnose_edits_a_finding() {
    let example =
        "fn f() { a.next = x; b[0].statement.push(x); c.key.subject = x; d.can_wait |= x; e.other = x; }";
    assert_eq!(edits(example), ["a.next", "b.statement", "c.key", "d.can_wait"]);
    let mut checked = 0;
    for file in sources(&root().join("src")) {
        let path = file.strip_prefix(root()).unwrap().display().to_string();
        let text = fs::read_to_string(&file).unwrap();
        if path.starts_with("src/diagnose")
            || path.contains("test")
            || !text.to_lowercase().contains("finding")
        {
            continue;
        }
        checked += 1;
        assert_eq!(edits(&text), [""; 0], "{path}: let a rule or diagnose/notices.rs set this field");
    }
    assert!(checked > 50, "the test found only {checked} files");
}
