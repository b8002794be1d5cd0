//! `/v1/accounts` and `/v1/collaborators`.

use millrace_model::auth::user::{AccountConfig, CollaboratorConfig};
use millrace_model::catalog::{Account, Collaborator};

use crate::api::catalog::resource::Endpoint;
use crate::api::catalog::view::Kind;

impl Kind for AccountConfig {
    const NAME: &'static str = "Account";
}

impl Endpoint for Account {
    const COLLECTION: &'static str = "accounts";
}

impl Kind for CollaboratorConfig {
    const NAME: &'static str = "Collaborator";
}

impl Endpoint for Collaborator {
    const COLLECTION: &'static str = "collaborators";
}
