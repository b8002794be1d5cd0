//! Builds and runs the command of a named resource: the standard verbs `create`, `list`, `show`,
//! `update` and `delete`, and the kind's own verbs.

use std::marker::PhantomData;

use anyhow::{Context as _, Result};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, Subcommand};
use serde_json::Value;

use super::{ArgHelp, Collection, Fields, Kind, ListArgs, missing};
use crate::client::{Client, ClientArgs};
use crate::failure::Usage;
use crate::input::values;

/// The options of `create` and `update` for one kind of resource.
pub(crate) trait Resource: Args {
    const KIND: Kind;

    /// Returns the fields that were given. `current` is the stored configuration, or `null` in
    /// `create`.
    fn fields(&self, current: &Value) -> Result<Fields, Usage>;

    /// Returns the fields that an update removes, because the given ones exclude them.
    fn replaced(&self) -> Vec<&str> {
        Vec::new()
    }

    /// Prints notes after a `create` or an `update`. `topic` is set if the kind belongs to topics.
    async fn note(&self, _client: &mut Client, _topic: Option<&String>, _name: &str) {}

    /// Prints notes after a `show` for people.
    async fn note_state(_client: &mut Client, _name: &str) {}

    async fn create(&self, collection: &mut Collection, name: &str) -> Result<()> {
        collection.create(name, self.fields(&Value::Null)?).await
    }
}

/// The additional verbs of a kind. A verb with a standard verb's name replaces that verb.
pub(crate) trait Verbs: Subcommand {
    async fn run(self, collection: &mut Collection) -> Result<()>;
}

#[derive(Debug, Subcommand)]
pub(crate) enum NoVerbs {}

impl Verbs for NoVerbs {
    async fn run(self, _: &mut Collection) -> Result<()> {
        match self {}
    }
}

/// A parsed command. Its clap traits are not derived, because its flags depend on the [`Kind`].
#[derive(Debug)]
pub(crate) struct ResourceArgs<R, V = NoVerbs>(ArgMatches, PhantomData<(R, V)>);

impl<R: Resource, V: Verbs> ResourceArgs<R, V> {
    pub(crate) async fn run(self) -> Result<()> {
        let mut collection = Collection::open(&ClientArgs::from_arg_matches(&self.0)?, &R::KIND)?;
        let (verb, matches) = self.0.subcommand().context("a subcommand is required")?;
        if V::has_subcommand(verb) {
            return V::from_arg_matches(&self.0)?.run(&mut collection).await;
        }
        if verb == "list" {
            return collection.list(&ListArgs::from_arg_matches(matches)?).await;
        }

        let name = matches.get_one::<String>(name_arg(&R::KIND).get_id().as_str());
        let name = name.context("a name is required")?;
        let topic = if R::KIND.is_per_topic {
            matches.get_one::<String>(TOPIC)
        } else {
            None
        };
        if let Some(topic) = topic {
            collection.endpoint = collection.topic_endpoint(topic);
            if verb == "create" && matches.get_flag(CREATE_MISSING) {
                let fields = R::from_arg_matches(matches)?.fields(&Value::Null)?;
                missing::create(&mut collection, topic, &fields).await?;
            }
        }

        match verb {
            "create" => {
                let config = R::from_arg_matches(matches)?;
                config.create(&mut collection, name).await?;
                config.note(&mut collection.client, topic, name).await;
                Ok(())
            }
            "show" => {
                collection.show(name).await?;
                if !collection.out.is_json() {
                    R::note_state(&mut collection.client, name).await;
                }
                Ok(())
            }
            "update" => {
                let config = R::from_arg_matches(matches)?;
                let mut unset = Vec::new();
                if R::KIND.unset.is_some()
                    && let Some(fields) = matches.get_many::<String>(UNSET)
                {
                    unset.extend(fields.map(String::as_str));
                }
                unset.extend(config.replaced());
                collection
                    .update(name, |current| config.fields(current), &unset)
                    .await?;
                config.note(&mut collection.client, topic, name).await;
                Ok(())
            }
            _ => {
                let flag = R::KIND.delete_flag.map(|flag| flag.name);
                let given_flag = flag.filter(|flag| matches.get_flag(flag));
                collection.delete(name, given_flag).await
            }
        }
    }
}

impl<R, V> FromArgMatches for ResourceArgs<R, V> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.clone(), PhantomData))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.clone_from(matches);
        Ok(())
    }
}

impl<R: Resource, V: Verbs> Args for ResourceArgs<R, V> {
    fn augment_args(parent: Command) -> Command {
        const {
            assert!(
                R::KIND.is_per_topic || is_listed(R::KIND.path),
                "add it to KINDS"
            );
        };
        let own_verbs = V::augment_subcommands(Command::new("own"));
        with_verbs(
            parent,
            standard_verbs(&R::KIND, R::augment_args),
            &own_verbs,
        )
    }

    fn augment_args_for_update(parent: Command) -> Command {
        Self::augment_args(parent)
    }
}

/// Returns whether `config` and `import` cover a collection.
const fn is_listed(path: &str) -> bool {
    let mut kinds = &crate::KINDS as &[&str];
    while let [kind, rest @ ..] = kinds {
        // `==` is not available in constants.
        if kind.eq_ignore_ascii_case(path) {
            return true;
        }
        kinds = rest;
    }
    false
}

const TOPIC: &str = "topic";
const UNSET: &str = "unset";
const CREATE_MISSING: &str = "create-missing";

/// Adds the standard `verbs` and the kind's `own_verbs`, which replace those of the same name.
fn with_verbs(parent: Command, mut verbs: Vec<Command>, own_verbs: &Command) -> Command {
    for verb in own_verbs.get_subcommands().cloned() {
        match verbs
            .iter()
            .position(|standard| standard.get_name() == verb.get_name())
        {
            Some(index) => verbs[index] = verb,
            None => verbs.push(verb),
        }
    }
    let verbs = verbs.into_iter().enumerate();
    ClientArgs::augment_args(parent)
        .subcommands(verbs.map(|(index, verb)| verb.display_order(index)))
        .subcommand_required(true)
        .arg_required_else_help(true)
}

fn standard_verbs(kind: &Kind, options: fn(Command) -> Command) -> Vec<Command> {
    let topic = kind.is_per_topic.then(|| {
        let topic = Arg::new(TOPIC).required(true).value_parser(values::topic);
        topic.value_name("TOPIC").help("Name of the topic")
    });
    let with_name = |verb: &'static str| Command::new(verb).args(topic.clone()).arg(name_arg(kind));

    let unset = kind.unset.map(|ArgHelp { name, help }| {
        let unset = Arg::new(UNSET).long(UNSET).action(ArgAction::Append);
        unset.value_name(name).help(help).help_heading(None)
    });
    let flag = kind.delete_flag.map(|ArgHelp { name, help }| {
        let flag = Arg::new(name).long(name).action(ArgAction::SetTrue);
        flag.help(help)
    });
    let create_missing = kind.is_per_topic.then(|| {
        let flag = Arg::new(CREATE_MISSING).long(CREATE_MISSING);
        let help = "Also create the topic and the destinations, if they do not exist";
        flag.action(ArgAction::SetTrue).help(help)
    });

    let create = options(with_name("create").args(create_missing)).after_help(kind.examples);
    let update = options(with_name("update")).after_help(kind.update_examples);
    let list = ListArgs::augment_args(Command::new("list"));

    let is_vowel = kind.noun.starts_with(['a', 'e', 'i', 'o']);
    let a_noun = format!("{} {}", if is_vowel { "an" } else { "a" }, kind.noun);
    let verbs = [
        (create, format!("Create {a_noun}")),
        (list, format!("List {}", kind.path)),
        (with_name("show"), format!("Show {a_noun}")),
        (update.args(unset), format!("Update {a_noun}")),
        (with_name("delete").args(flag), format!("Delete {a_noun}")),
    ];
    Vec::from(verbs.map(|(verb, default_help)| {
        let Some(&(_, help)) = kind.help.iter().find(|(name, _)| *name == verb.get_name()) else {
            return verb.about(default_help).long_about(None::<&str>);
        };
        // A help text of several paragraphs has its first as the summary.
        match help.split_once(".\n\n") {
            Some((summary, _)) => verb.about(summary).long_about(help),
            None => verb.about(help).long_about(None::<&str>),
        }
    }))
}

/// Returns the argument that names a resource.
fn name_arg(kind: &Kind) -> Arg {
    let (id, value_name, help) = match kind.name {
        Some(ArgHelp { name, help }) => (name, name, help.to_owned()),
        None => ("name", "NAME", format!("Name of the {}", kind.noun)),
    };
    let name = Arg::new(id).required(true);
    name.value_name(value_name).help(help)
}
