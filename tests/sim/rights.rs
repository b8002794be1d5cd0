//! Gives rights to a user, and takes them away. Once the broker has answered that the rights are
//! gone, no node may let the user in.

use std::cell::RefMut;

use millrace_model::auth::user::{KeyConfig, UserConfig};
use millrace_model::catalog::User;
use millrace_model::log::query::States;
use millrace_service::{PeekRequest, Precondition, Principal, ServiceError, Tag};

use crate::client::{CLIENT, Client, below, name, pause};
use crate::planted_faults::Plant;
use crate::resources::FOUR;
use crate::scene::{Phase, Scene};

/// The user.
const USER: &str = "ann";

/// What is known of the user.
#[derive(Default)]
pub(crate) struct Rights {
    token: Option<String>,
    /// A node changes the rights.
    is_changing: bool,
    /// Counts the changes that were begun.
    begun: u64,
    /// Set while the user has no rights, and nobody gives any: the change that took them away.
    shut_out: Option<u64>,
}

/// A change that one node makes at a time. What comes of it when the node dies nobody knows.
struct Changing<'a>(&'a Scene);

impl<'a> Changing<'a> {
    fn begin(scene: &'a Scene) -> Option<Self> {
        let mut rights = scene.rights.borrow_mut();
        if rights.is_changing {
            return None;
        }
        rights.is_changing = true;
        rights.begun += 1;
        rights.shut_out = None;
        Some(Self(scene))
    }

    fn rights(&self) -> RefMut<'_, Rights> {
        self.0.rights.borrow_mut()
    }
}

impl Drop for Changing<'_> {
    fn drop(&mut self) {
        self.rights().is_changing = false;
    }
}

impl Client {
    /// Gives rights to the user, and takes them away.
    pub(crate) async fn change_rights(self) {
        while self.phase() != Phase::Done {
            pause(1_500).await;
            if self.phase() != Phase::Load {
                continue;
            }
            if let Some(changing) = Changing::begin(&self.scene) {
                // An attempt that is lost is as good as none.
                let _ = self.change(&changing).await;
            }
        }
    }

    async fn change(&self, changing: &Changing<'_>) -> Result<(), ServiceError> {
        let service = &self.service;
        let has_token = changing.rights().token.is_some();
        if !has_token {
            let any = Precondition::default();
            let config = UserConfig::default();
            service
                .catalog()
                .put::<User>(CLIENT, name(USER), config, &any)
                .await?;
            let key = service
                .auth()
                .add_key(CLIENT, name(USER), KeyConfig::default());
            let token = key.await?.secret;
            changing.rights().token = Some(token);
        }
        let present = service.catalog().get::<User>(CLIENT, USER).await?;
        // A change that arrives late comes to nothing: another one was made since.
        let unchanged = Precondition {
            matches: vec![Tag::Version(present.settings.version)],
            matches_none: Vec::new(),
        };
        let gives = below(2) == 0;
        let config = UserConfig {
            policies: gives.then(|| name("operator")).into_iter().collect(),
            ..UserConfig::default()
        };
        let put = service
            .catalog()
            .put::<User>(CLIENT, name(USER), config, &unchanged);
        put.await?;
        let mut rights = changing.rights();
        rights.shut_out = (!gives).then_some(rights.begun);
        let (node, change) = (self.node, rights.begun);
        self.scene.tell(format!(
            "node {node}: change {change} of the rights, given: {gives}"
        ));
        Ok(())
    }

    /// Tries whether the user gets in.
    pub(crate) async fn try_rights(self) {
        let shut_out = || self.scene.rights.borrow().shut_out;
        while self.phase() != Phase::Done {
            pause(200).await;
            let before = shut_out();
            let is_in = self.peek_as_user().await;
            // Whoever is given rights meanwhile may be let in.
            if before.is_some()
                && before == shut_out()
                && (is_in || self.scene.is_planted(Plant::Right))
            {
                let node = self.node;
                self.scene
                    .report_wrong(format!("node {node} lets in who was shut out"));
            }
        }
    }

    async fn peek_as_user(&self) -> bool {
        let token = self.scene.rights.borrow().token.clone();
        let who = match token {
            Some(token) => self.service.auth().authenticate(token.as_bytes()).await,
            None => return false,
        };
        let Ok(who) = who else {
            return false;
        };
        let request = PeekRequest {
            states: States {
                ready: true,
                delayed: false,
                leased: false,
            },
            after: None,
            limit: 1,
        };
        let principal = Principal::new(who, None);
        self.service
            .messaging()
            .peek(principal, FOUR, request)
            .await
            .is_ok()
    }
}
