//! Grants and revokes a user's rights. Once a revocation is acknowledged, no node may give the user
//! access.

use std::cell::RefMut;

use millrace_model::auth::user::{KeyConfig, UserConfig};
use millrace_model::catalog::User;
use millrace_model::log::query::States;
use millrace_service::{PeekRequest, Precondition, Principal, ServiceError, Tag};

use crate::client::{CLIENT, Client, below, name, pause};
use crate::planted_faults::Plant;
use crate::resources::FOUR;
use crate::scene::{Phase, SimulationState};

/// The user's name.
const USER: &str = "ann";

/// The simulation's record of the user's rights.
#[derive(Default)]
pub(crate) struct Rights {
    token: Option<String>,
    /// Whether a node is changing the rights.
    is_changing: bool,
    /// The number of changes that have begun.
    begun: u64,
    /// The number of the change that revoked the rights. Cleared when the next change begins.
    shut_out: Option<u64>,
}

/// A guard that allows one change at a time. If its node crashes, the outcome stays unknown.
struct Changing<'a>(&'a SimulationState);

impl<'a> Changing<'a> {
    fn begin(scene: &'a SimulationState) -> Option<Self> {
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
    /// Grants and revokes the user's rights at random.
    pub(crate) async fn change_rights(self) {
        while self.phase() != Phase::Done {
            pause(1_500).await;
            if self.phase() != Phase::Load {
                continue;
            }
            if let Some(changing) = Changing::begin(&self.scene) {
                // A failed change needs no retry.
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
        // The precondition stops a delayed change from overwriting a newer one.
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
        self.scene.log(format!(
            "node {node}: change {change} of the rights, given: {gives}"
        ));
        Ok(())
    }

    /// Checks repeatedly that the user has no access while the rights are revoked.
    pub(crate) async fn try_rights(self) {
        let shut_out = || self.scene.rights.borrow().shut_out;
        while self.phase() != Phase::Done {
            pause(200).await;
            let before = shut_out();
            let is_in = self.peek_as_user().await;
            // Access is allowed if another change began during the request.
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
