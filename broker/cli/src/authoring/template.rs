//! The project templates of `millrace plugin new`, for each language and kind of plugin.

use clap::ValueEnum;

/// The kind of a plugin, which is a world of the WIT contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum World {
    /// Keeps or drops each event
    Filter,
    /// Chooses the destinations of each event
    Router,
    /// Changes, splits or drops each event
    Transform,
    /// Like transform, with state that persists between events
    Stateful,
    /// Validates, modifies or rejects each event before a topic accepts it
    Admission,
}

/// The language that a plugin is written in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Language {
    /// Requires cargo
    Rust,
    /// Requires clang and the linker that ships with Rust
    C,
    /// Requires Node.js
    #[value(alias = "js")]
    Javascript,
    /// Requires Python and componentize-py
    #[value(alias = "py")]
    Python,
    /// Requires Go 1.24 or newer
    #[value(alias = "golang")]
    Go,
}

/// The directory of the SDK inside a plugin project.
pub(crate) const SDK: &str = "sdk-wit";

/// A file of a plugin: its path, and its text.
pub(crate) type File = (&'static str, &'static str);

/// Embeds a template that all kinds of plugin share.
macro_rules! text {
    ($name:literal) => {
        include_str!(concat!("template/", $name, ".in"))
    };
}

/// Embeds the template for the kind `$world`.
macro_rules! text_of {
    ($world:expr, $name:literal) => {
        match $world {
            World::Filter => include_str!(concat!("template/filter.", $name, ".in")),
            World::Router => include_str!(concat!("template/router.", $name, ".in")),
            World::Transform => include_str!(concat!("template/transform.", $name, ".in")),
            World::Stateful => include_str!(concat!("template/stateful.", $name, ".in")),
            World::Admission => include_str!(concat!("template/admission.", $name, ".in")),
        }
    };
}

/// Returns the name of a world in the contract, or of a language's folder below [`SDK`].
pub(crate) fn name_of(choice: &impl ValueEnum) -> String {
    let value = choice.to_possible_value().expect("no choice is skipped");
    value.get_name().to_owned()
}

impl Language {
    /// Returns the files of a project. All languages share the same test cases.
    pub(crate) fn files(self, world: World) -> Vec<File> {
        let mut files = match self {
            Self::Rust => vec![
                (".gitignore", "target/\n"),
                ("Cargo.toml", text!("Cargo.toml")),
                ("config.schema.json", text_of!(world, "schema.json")),
                ("src/lib.rs", text_of!(world, "rs")),
                ("tests/behaviour.rs", text_of!(world, "test.rs")),
            ],
            Self::C => vec![
                (".gitignore", "plugin.wasm\n"),
                ("Makefile", text!("Makefile")),
                ("plugin.c", text_of!(world, "c")),
            ],
            Self::Javascript => vec![
                (".gitignore", "node_modules/\nplugin.wasm\n"),
                ("package.json", text!("package.json")),
                ("index.js", text_of!(world, "js")),
                ("index.test.js", text!("index.test.js")),
            ],
            Self::Python => vec![
                (".gitignore", ".venv/\n__pycache__/\nplugin.wasm\n"),
                ("requirements.txt", text!("requirements.txt")),
                ("plugin.py", text_of!(world, "py")),
                ("test_plugin.py", text!("test_plugin.py")),
            ],
            Self::Go => vec![
                (".gitignore", "plugin.wasm\n"),
                ("go.mod", text!("go.mod")),
                ("plugin.go", text_of!(world, "go")),
                ("plugin_test.go", text_of!(world, "test.go")),
            ],
        };
        files.push(("tests/cases.json", text_of!(world, "cases.json")));
        files
    }

    /// Returns the path of the plugin's main source file.
    pub(crate) fn source(self) -> &'static str {
        match self {
            Self::Rust => "src/lib.rs",
            Self::C => "plugin.c",
            Self::Javascript => "index.js",
            Self::Python => "plugin.py",
            Self::Go => "plugin.go",
        }
    }
}
