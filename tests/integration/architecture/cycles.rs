//! Finds import cycles among the sibling modules of a crate, at every depth.
//!
//! A module depends on a sibling if it, or a module inside it, has a path into that sibling that
//! starts with `crate::` or `super::`. Imports between a parent and its children, names that a
//! parent re-exports, and test modules do not count.

use std::collections::{BTreeMap, BTreeSet};

/// The siblings that each module imports, by their full paths.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Returns each group of modules that import one another, as its imports: `a::x -> a::y`.
///
/// `files` are the sources of one crate: the path below `src`, and the text.
pub(super) fn find(files: &[(&str, &str)]) -> BTreeSet<Vec<String>> {
    let mut graph = Graph::new();
    for (file, source) in files {
        let mut module: Vec<&str> = file.trim_end_matches(".rs").split('/').collect();
        if matches!(module[..], ["lib" | "main"] | [.., "mod"]) {
            module.pop();
        }
        add_imports(&mut graph, module, &tokens(source));
    }
    let mut cycles = BTreeSet::new();
    for module in graph.keys() {
        let mut group = reachable(&graph, module);
        group.retain(|other| reachable(&graph, other).contains(module.as_str()));
        let imports = group.iter().flat_map(|from| {
            let inside = graph[*from].iter().filter(|to| group.contains(to.as_str()));
            inside.map(move |to| format!("{from} -> {to}"))
        });
        if !group.is_empty() {
            cycles.insert(imports.collect());
        }
    }
    cycles
}

fn reachable<'a>(graph: &'a Graph, start: &'a str) -> BTreeSet<&'a str> {
    let (mut seen, mut pending) = (BTreeSet::new(), vec![start]);
    while let Some(module) = pending.pop() {
        let imports = graph.get(module).into_iter().flatten().map(String::as_str);
        pending.extend(imports.filter(|other| seen.insert(*other)));
    }
    seen
}

fn add_imports<'a>(graph: &mut Graph, mut module: Vec<&'a str>, mut rest: &[&'a str]) {
    // One entry for each open brace: whether it belongs to an inline module.
    let mut braces = Vec::new();
    loop {
        rest = match rest {
            [] => return,
            ["mod", name, "{", after @ ..] => {
                module.push(name);
                braces.push(true);
                after
            }
            ["{", after @ ..] => {
                braces.push(false);
                after
            }
            ["}", after @ ..] => {
                if braces.pop() == Some(true) {
                    module.pop();
                }
                after
            }
            ["crate" | "super", "::", ..] if !module.contains(&"tests") => {
                let mut targets = Vec::new();
                let after = resolve(rest, module.clone(), &mut targets);
                for target in targets {
                    // The first segments in which the two paths differ are siblings.
                    if let Some(at) = module.iter().zip(&target).position(|(a, b)| a != b) {
                        let imports = graph.entry(module[..=at].join("::")).or_default();
                        imports.insert(target[..=at].join("::"));
                    }
                }
                after
            }
            [_, after @ ..] => after,
        };
    }
}

/// Reads one path or use tree, relative to `path`, into `targets`. Returns the tokens after it.
fn resolve<'a, 't>(
    mut rest: &'t [&'a str],
    mut path: Vec<&'a str>,
    targets: &mut Vec<Vec<&'a str>>,
) -> &'t [&'a str] {
    while let [segment, after @ ..] = rest {
        rest = after;
        match *segment {
            "{" => {
                while !matches!(rest, [] | ["}", ..]) {
                    rest = match rest {
                        [",", after @ ..] | ["as", _, after @ ..] => after,
                        _ => resolve(rest, path.clone(), targets),
                    };
                }
                return rest.get(1..).unwrap_or_default();
            }
            "crate" => path.clear(),
            "super" => path.truncate(path.len().saturating_sub(1)),
            name => path.push(name),
        }
        let ["::", after @ ..] = rest else { break };
        rest = after;
    }
    targets.push(path);
    rest
}

/// Splits Rust source into words and punctuation, without comments and literals.
pub(super) fn tokens(mut rest: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = rest.chars().next() {
        if let Some(length) = comment_or_literal(rest) {
            rest = &rest[length..];
            continue;
        }
        let length = match rest.find(|c: char| !c.is_alphanumeric() && c != '_') {
            Some(0) if rest.starts_with("::") => 2,
            Some(0) => first.len_utf8(),
            end => end.unwrap_or(rest.len()),
        };
        if !first.is_whitespace() {
            tokens.push(&rest[..length]);
        }
        rest = &rest[length..];
    }
    tokens
}

/// The length in bytes of the comment, string or character at the start of `text`.
fn comment_or_literal(text: &str) -> Option<usize> {
    let until = |start: usize, end: &str| Some(start + text.get(start..)?.find(end)? + end.len());
    if let Some(raw) = text.strip_prefix('r').or_else(|| text.strip_prefix("br")) {
        let quoted = raw.trim_start_matches('#');
        let end = format!("\"{}", &raw[..raw.len() - quoted.len()]);
        return until(text.len() - quoted.strip_prefix('"')?.len(), &end);
    }
    let mut chars = text.char_indices();
    match (chars.next()?.1, chars.clone().next()?.1) {
        ('/', '/') => until(2, "\n").or(Some(text.len())),
        ('/', '*') => until(2, "*/"),
        ('\'', '\\') => until(3, "'"),
        // Without the closing quote it is a lifetime.
        ('\'', _) => chars
            .nth(1)
            .and_then(|(at, c)| (c == '\'').then_some(at + 1)),
        ('"', _) => loop {
            match chars.next()? {
                (at, '"') => break Some(at + 1),
                (_, '\\') => _ = chars.next(),
                _ => {}
            }
        },
        _ => None,
    }
}

fn describe(files: &[(&str, &str)]) -> Vec<String> {
    find(files).iter().map(|cycle| cycle.join(", ")).collect()
}

#[test]
fn only_the_imports_inside_a_cycle_are_reported() {
    let mut files = vec![
        ("a.rs", "use crate::{b::{self as x, Y}, c::*};"),
        ("b/mod.rs", "fn f() -> crate::c::C {}"),
        ("d.rs", ""),
    ];
    assert!(describe(&files).is_empty());
    files.push(("c/inner.rs", "use super::super::{d as e, b::{B, Y},};"));
    assert_eq!(describe(&files), ["b -> c, c -> b"]);
}

#[test]
fn nested_and_inline_modules_are_checked() {
    let files = [
        ("a/x.rs", "mod deep { use super::super::y; }"),
        ("a/y/deep.rs", "use crate::{a::{z::Z, x::X}};"),
        ("b.rs", "mod p { use super::q; } mod q { use super::p; }"),
    ];
    let expected = ["a::x -> a::y, a::y -> a::x", "b::p -> b::q, b::q -> b::p"];
    assert_eq!(describe(&files), expected);
}

#[test]
fn a_parent_and_its_child_may_import_each_other() {
    let files = [
        ("a.rs", "use crate::a::x::X;"),
        ("a/x.rs", "use super::A; use crate::a::B;"),
    ];
    assert!(describe(&files).is_empty());
}

#[test]
fn comments_literals_and_tests_are_skipped() {
    for skipped in [
        "// crate::a\n",
        "/* crate::a */",
        r#"f("\" crate::a // ", '"', '\'', b'{');"#,
        r##"f(r#"" crate::a \"#);"##,
        "mod tests { fn f<'a>(x: &'a u8) { '}'; } use crate::a; }",
    ] {
        let mut files = vec![("a.rs", "use crate::b;"), ("b.rs", skipped)];
        files.push(("b/tests.rs", "use crate::a;"));
        assert!(describe(&files).is_empty(), "{skipped}");
        let followed = format!("{skipped} use super::a;");
        let files = [files[0], ("b.rs", &followed)];
        assert_eq!(describe(&files), ["a -> b, b -> a"], "{skipped}");
    }
}
