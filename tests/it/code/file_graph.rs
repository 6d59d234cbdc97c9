//! The source files do not import each other in circles.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use itertools::Itertools;
use petgraph::algo::tarjan_scc;
use petgraph::graphmap::DiGraphMap;
use syn::visit::Visit;
use syn::{
    Attribute, Expr, ExprMethodCall, ImplItem, ItemImpl, ItemMod, ItemUse, Type, UseTree, Visibility, visit,
};

/// The parts of a path such as `host::log::LogTail`.
type ItemPath = Vec<String>;

#[derive(Default)]
struct SourceFile {
    children: Vec<String>,
    /// The names that `use` brings in.
    imports: BTreeMap<String, ItemPath>,
    /// The paths that the code needs. A `pub use` only passes a name on, and is not among them.
    paths: Vec<ItemPath>,
    /// The methods that it defines, and those that it calls on `self`, as `Type::method`.
    methods: Vec<ItemPath>,
    self_calls: Vec<ItemPath>,
    /// The type of the last `impl` block.
    self_type: String,
}

impl SourceFile {
    fn add_import(&mut self, mut path: ItemPath, tree: &UseTree, visibility: &Visibility) {
        let alias = match tree {
            UseTree::Path(inner) => {
                path.push(inner.ident.to_string());
                return self.add_import(path, &inner.tree, visibility);
            }
            UseTree::Group(group) => {
                for tree in &group.items {
                    self.add_import(path.clone(), tree, visibility);
                }
                return;
            }
            UseTree::Glob(_) => return self.paths.push(path),
            UseTree::Name(name) if name.ident == "self" => path.last().unwrap().clone(),
            UseTree::Name(name) => {
                path.push(name.ident.to_string());
                name.ident.to_string()
            }
            UseTree::Rename(name) => {
                path.push(name.ident.to_string());
                name.rename.to_string()
            }
        };
        if matches!(visibility, Visibility::Inherited) {
            self.paths.push(path.clone());
        }
        self.imports.insert(alias, path);
    }
}

fn is_for_tests(attributes: &[Attribute]) -> bool {
    let mut lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    lists.any(|list| list.path.is_ident("cfg") && list.tokens.to_string() == "test")
}

impl Visit<'_> for SourceFile {
    fn visit_item_mod(&mut self, item: &ItemMod) {
        if item.content.is_none() && !is_for_tests(&item.attrs) {
            self.children.push(item.ident.to_string());
        }
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        if !is_for_tests(&item.attrs) {
            self.add_import(Vec::new(), &item.tree, &item.vis);
        }
    }

    fn visit_path(&mut self, path: &syn::Path) {
        let parts = path.segments.iter().map(|segment| segment.ident.to_string()).collect_vec();
        // A single word in lower case is usually a variable.
        if parts.len() > 1 || parts[0].starts_with(char::is_uppercase) {
            self.paths.push(parts);
        }
        visit::visit_path(self, path);
    }

    fn visit_item_impl(&mut self, block: &ItemImpl) {
        if let Type::Path(name) = &*block.self_ty {
            self.self_type = name.path.segments.last().unwrap().ident.to_string();
        }
        for item in &block.items {
            if let ImplItem::Fn(method) = item
                && block.trait_.is_none()
            {
                self.methods.push(vec![self.self_type.clone(), method.sig.ident.to_string()]);
            }
        }
        visit::visit_item_impl(self, block);
    }

    fn visit_expr_method_call(&mut self, call: &ExprMethodCall) {
        if let Expr::Path(receiver) = &*call.receiver
            && receiver.path.is_ident("self")
        {
            self.self_calls.push(vec![self.self_type.clone(), call.method.to_string()]);
        }
        visit::visit_expr_method_call(self, call);
    }

    fn visit_visibility(&mut self, _: &Visibility) {}
}

/// The files of a crate, by their module. Macros, and methods of other values than `self`, are not seen.
#[derive(Default)]
struct FileGraph(BTreeMap<ItemPath, SourceFile>);

impl FileGraph {
    fn read(src: &Path) -> Self {
        let mut graph = Self::default();
        let mut unread = vec![ItemPath::new()];
        while let Some(module) = unread.pop() {
            let name = if module.is_empty() { "lib".into() } else { module.join("/") };
            let text = fs::read_to_string(src.join(&name).with_extension("rs")).unwrap();
            let mut file = SourceFile::default();
            file.visit_file(&syn::parse_file(&text).unwrap());
            for child in &file.children {
                unread.push(module.iter().chain([child]).cloned().collect());
            }
            graph.0.insert(module, file);
        }
        graph
    }

    /// Returns the file that defines the item at `path`. For an item of another crate, it returns `from`.
    fn resolve(&self, from: &[String], path: &[String]) -> ItemPath {
        let mut module = from.to_vec();
        for (at, part) in path.iter().enumerate() {
            let file = &self.0[&module];
            match part.as_str() {
                "crate" => module.clear(),
                "super" => drop(module.pop()),
                "self" => {}
                _ if file.children.contains(part) => module.push(part.clone()),
                _ => match file.imports.get(part) {
                    Some(import) if import[0] != *part => {
                        return self.resolve(&module, &[import, &path[at + 1..]].concat());
                    }
                    _ => break,
                },
            }
        }
        module
    }

    /// Returns the imports that are part of a circle.
    fn circular_imports(&self) -> Vec<String> {
        let mut owners = BTreeMap::new();
        for (module, file) in &self.0 {
            owners.extend(file.methods.iter().map(|method| (method, module)));
        }
        let mut imports = DiGraphMap::<_, _>::new();
        for (module, file) in &self.0 {
            for call in &file.self_calls {
                if let Some(owner) = owners.get(call)
                    && !file.methods.contains(call)
                {
                    imports.add_edge(module, owner, call);
                }
            }
            for path in &file.paths {
                let (used, _) = self.0.get_key_value(&self.resolve(module, path)).unwrap();
                imports.add_edge(module, used, path);
            }
        }
        let mut found = Vec::new();
        for circle in tarjan_scc(&imports) {
            for (from, to, path) in circle.iter().flat_map(|module| imports.edges(module)) {
                if from != to && circle.contains(&to) {
                    found.push(format!("{} -> {} ({})", from.join("/"), to.join("/"), path.join("::")));
                }
            }
        }
        found.sort();
        found
    }
}

#[test]
fn src_has_no_circle() {
    let graphs = super::modules::source_directories().map(|src| FileGraph::read(&src));
    let circles = graphs.iter().flat_map(FileGraph::circular_imports).join("\n");
    assert!(circles.is_empty(), "move the shared items to a file that imports none of these:\n{circles}");
}

#[test]
fn circle_is_found_through_reexports_full_paths_and_methods() {
    let src = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("lib.rs", "mod a; mod b; mod c; mod d; pub use b::Inner as B;"),
        ("a.rs", "use crate::{B, d::D}; impl D { fn up(&self) {} }"),
        ("b.rs", "fn f() { super::c::g(); }"),
        ("c.rs", "impl crate::d::D { fn g(&self) { self.up() } }"),
        ("d.rs", "#[cfg(test)] mod tests { use crate::a::A; }"),
    ] {
        fs::write(src.path().join(name), text).unwrap();
    }
    let found = FileGraph::read(src.path()).circular_imports();
    assert_eq!(found, ["a -> b (crate::B)", "b -> c (super::c::g)", "c -> a (D::up)"]);
}
