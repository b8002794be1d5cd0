//! The notes of alarms, and the wording of the built-in ones.
//!
//! The machine compares the notes of built-in alarms and copies them into its rows, so replicas
//! would diverge if a release changed them. The texts of the first releases therefore remain as the
//! stored form, and the current wording is substituted whenever a note is shown.

use serde::{Deserialize, Serialize};

use super::added::{ADDED, Command};
use crate::{Account, Advice, CliCommand};

/// The note of an alarm. Its serialized form is for storage: show it only through [`Self::text`]
/// or [`Self::advice`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Note(String);

impl Note {
    /// Returns the stored form of a built-in alarm's note.
    pub(super) fn built_in(alarm: &str) -> Self {
        let note = built_in_notes().find(|note| note.alarm == alarm);
        Self(note.expect("each built-in alarm has a note").stored.into())
    }

    /// Whether the alarm has no note.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the text for people: the current wording of a built-in note, or the user's own.
    #[must_use]
    pub fn text(&self) -> String {
        self.render(None).text
    }

    /// Returns the text as advice on one object of the alarm, which a built-in command then names.
    #[must_use]
    pub fn advice(&self, account: Account, object: &str) -> Advice {
        self.render(Some(Object {
            account,
            name: object,
        }))
    }

    /// Replaces the current wording of a built-in note by its stored form, so that putting an alarm
    /// back as it was read changes nothing.
    pub fn normalize(&mut self) {
        if let Some(note) = built_in_notes().find(|note| note.render(None).text == self.0) {
            note.stored.clone_into(&mut self.0);
        }
    }

    fn render(&self, object: Option<Object<'_>>) -> Advice {
        match built_in_notes().find(|note| note.stored == self.0) {
            Some(note) => note.render(object),
            None => self.0.as_str().into(),
        }
    }
}

impl From<String> for Note {
    fn from(text: String) -> Self {
        Self(text)
    }
}

/// An object that an alarm fires for.
#[derive(Clone, Copy)]
struct Object<'a> {
    account: Account,
    name: &'a str,
}

#[derive(Clone, Copy)]
struct BuiltInNote {
    alarm: &'static str,
    /// Part of the replicated state: never change it.
    stored: &'static str,
    /// The current wording, with `{}` for the command.
    template: &'static str,
    command: Command,
}

impl BuiltInNote {
    fn render(&self, object: Option<Object<'_>>) -> Advice {
        let command = match (self.command, object) {
            (Command::None, _) => None,
            (Command::OnObject(words), Some(Object { account, name })) => {
                Some(CliCommand::new(words).account(account).operands(&[name]))
            }
            (Command::Plain(words) | Command::OnObject(words), _) => Some(CliCommand::new(words)),
        };
        Advice::new(self.template, command)
    }
}

fn built_in_notes() -> impl Iterator<Item = BuiltInNote> {
    let added = ADDED.iter().map(|alarm| BuiltInNote {
        alarm: alarm.name,
        stored: alarm.stored_note,
        template: alarm.note,
        command: alarm.command,
    });
    BUILT_IN.iter().copied().chain(added)
}

/// The key of the note of a test notification, which the alarm log stores too.
pub(super) const TEST: &str = "test";

static BUILT_IN: [BuiltInNote; 24] = [
    BuiltInNote {
        alarm: "alarms-cut",
        stored: "There are more rules on more objects than the broker looks at, so some of them \
                 never fire. Delete alarms, or let one watch what several do.",
        template: "The alarms watch more objects than the broker evaluates, so some of them never \
                   fire. Delete alarms, or combine several into one.",
        command: Command::None,
    },
    BuiltInNote {
        alarm: "certificate-ends",
        stored: "The certificate of the node ends within 14 days: replace its file.",
        template: "The node's certificate expires within 14 days. Replace the certificate file.",
        command: Command::None,
    },
    BuiltInNote {
        alarm: "clock-off",
        stored: "Delays, leases and schedules follow the clocks of the nodes. Does the machine \
                 keep its time (NTP)?",
        template: "The node's clock differs from the others, which affects delays, leases and \
                   schedules. Check its time synchronization (NTP).",
        command: Command::None,
    },
    BuiltInNote {
        alarm: "disk-full",
        stored: "Without room the broker refuses events (507). Consume, purge queues, or give the \
                 node more room.",
        template: "The disk is nearly full. Once it is full, the broker rejects events with \
                   status 507. Consume or purge queues, or add disk space.",
        command: Command::None,
    },
    BuiltInNote {
        alarm: "disk-low",
        stored: "The disk of the node fills up. What grows? `millrace top` shows the queues.",
        template: "The node is low on disk space. {} shows which queues are growing.",
        command: Command::Plain("top"),
    },
    BuiltInNote {
        alarm: "member-behind",
        stored: "A node does not keep up, so the cluster may not survive the loss of another one: \
                 `millrace cluster status` names it.",
        template: "A replica is lagging, so the cluster may not survive the loss of another node. \
                   {} shows which one.",
        command: Command::Plain("cluster status"),
    },
    BuiltInNote {
        alarm: "no-leader",
        stored: "The topics and queues of the group take nothing. `millrace cluster status` names \
                 the nodes that are missing.",
        template: "The group has no leader, so its topics and queues reject requests. {} shows \
                   which nodes are missing.",
        command: Command::Plain("cluster status"),
    },
    BuiltInNote {
        alarm: "node-down",
        stored: "The cluster goes on while a majority runs. Start the node again, or replace it: \
                 `millrace cluster replace`.",
        template: "The node is down. The cluster stays available while a majority of its nodes is \
                   running. Restart the node, or replace it with {}.",
        command: Command::Plain("cluster replace"),
    },
    BuiltInNote {
        alarm: "outbox-stuck",
        stored: "Deliveries to other groups wait. Do these groups have leaders, and their nodes \
                 room on their disks?",
        template: "Deliveries to other groups are piling up. Check that those groups have \
                   leaders, and that their nodes have free disk space.",
        command: Command::None,
    },
    BuiltInNote {
        alarm: "events-parked",
        stored: "A plugin failed on events, or the subscription is paused: `millrace parked list` \
                 has the reasons. They wait until they are redriven.",
        template: "Events are parked because a plugin failed or the subscription is paused. They \
                   stay parked until they are retried. {} shows the reasons.",
        command: Command::OnObject("parked list"),
    },
    BuiltInNote {
        alarm: "plugin-dear",
        stored: "The plugin takes nearly all the instructions that a call may take: past them it \
                 fails.",
        template: "The plugin is close to the instruction limit of a call. Calls that exceed the \
                   limit fail.",
        command: Command::None,
    },
    BuiltInNote {
        alarm: "plugin-fails",
        stored: "`millrace plugin logs` shows what the plugin said.",
        template: "The plugin is failing on events. {} shows its log.",
        command: Command::OnObject("plugin logs"),
    },
    BuiltInNote {
        alarm: "dead-letters",
        stored: "Consumers failed on messages again and again. Look at the reasons: `millrace \
                 queue peek` of the dead-letter queue.",
        template: "Messages were moved to the dead-letter queue. Run {} on that queue to see the \
                   reasons.",
        command: Command::Plain("queue peek"),
    },
    BuiltInNote {
        alarm: "no-receivers",
        stored: "Messages have been ready for 10 minutes, and nobody has received any. Do the \
                 consumers run?",
        template: "Messages have been ready for 10 minutes, and no consumer has received any. \
                   Check that the consumers are running.",
        command: Command::None,
    },
    BuiltInNote {
        alarm: "push-fails",
        stored: "The endpoint takes nothing that the queue pushes. The messages wait; the log of \
                 the broker has the answers of the endpoint.",
        template: "Pushes to the endpoint are failing, so the messages stay in the queue. The \
                   broker's log shows the endpoint's responses.",
        command: Command::None,
    },
    BuiltInNote {
        alarm: "queue-full",
        stored: "At 1 the queue refuses messages. Add consumers, or raise its limit.",
        template: "The queue is nearly full. Once it is full, it rejects messages. Add consumers, \
                   or raise its limit.",
        command: Command::None,
    },
    BuiltInNote {
        alarm: "queue-stuck",
        stored: "A consumer waits beside messages that it could have: a fault of the broker. \
                 Restart the node that leads the group of the queue, and report what `millrace \
                 doctor bundle` writes.",
        template: "A waiting consumer is not getting messages that are ready, which is a bug in \
                   the broker. Restart the node that leads the queue's group, and report the bug \
                   with the file from {}.",
        command: Command::Plain("doctor bundle"),
    },
    BuiltInNote {
        alarm: "queue-waits",
        stored: "A message has been ready for 15 minutes. `millrace queue diagnose` says why.",
        template: "A message has been ready for 15 minutes. {} shows why.",
        command: Command::OnObject("queue diagnose"),
    },
    BuiltInNote {
        alarm: "received-again",
        stored: "Every fifth message had been received before: consumers fail, or the leases are \
                 too short. `millrace queue diagnose` says more.",
        template: "More than 20 % of receives are redeliveries: consumers are failing, or their \
                   leases are too short. {} shows details.",
        command: Command::OnObject("queue diagnose"),
    },
    BuiltInNote {
        alarm: "link-dead-letters",
        stored: "The destination rejects events. `millrace link show` has the last cause.",
        template: "The link's destination is rejecting events. {} shows the last cause.",
        command: Command::OnObject("link show"),
    },
    BuiltInNote {
        alarm: "link-fails",
        stored: "The link has failed for five minutes. `millrace link show` has the cause.",
        template: "The link has been failing for five minutes. {} shows the cause.",
        command: Command::OnObject("link show"),
    },
    BuiltInNote {
        alarm: "link-lags",
        stored: "Events have waited for the link for five minutes. They are lost if they outlast \
                 the retention of their source: see `millrace link show`.",
        template: "The link is more than five minutes behind. Events are lost if the source's \
                   retention ends before they are transferred. {} shows details.",
        command: Command::OnObject("link show"),
    },
    BuiltInNote {
        alarm: "link-loses",
        stored: "The target of the link lacks events. `millrace link show` has the cause.",
        template: "Events are missing at the link's target. {} shows the cause.",
        command: Command::OnObject("link show"),
    },
    BuiltInNote {
        alarm: TEST,
        stored: "Somebody tries this notifier: all is well.",
        template: "This is a test notification.",
        command: Command::None,
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shown_and_the_released_text_are_both_stored_as_the_released_one() {
        for built_in in built_in_notes() {
            let stored = Note::built_in(built_in.alarm);
            assert!(!stored.text().contains("{}"), "{}", built_in.alarm);
            for text in [stored.text(), built_in.stored.to_owned()] {
                let mut note = Note::from(text);
                note.normalize();
                assert_eq!(note, stored);
            }
        }
    }

    #[test]
    fn a_note_of_a_user_is_never_changed() {
        let text = "Run `millrace link show` with {}.";
        let mut note = Note::from(text.to_owned());
        note.normalize();
        assert_eq!(note.text(), text);
        assert_eq!(note.advice(Account::DEFAULT, "out"), text.into());
    }

    #[test]
    fn the_command_of_a_built_in_note_names_the_object() {
        let advice = Note::built_in("link-fails").advice(Account::DEFAULT, "out");
        assert_eq!(advice.commands, ["millrace link show out"]);
        assert!(advice.text.contains("`millrace link show out`"));
    }
}
