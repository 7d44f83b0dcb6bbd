//! Secrets as `docker stack deploy` writes them.

use super::World;
use shoal_node_core_cluster::secret_versions;
use shoal_raft_objects::{Secret, SecretId, Write};

impl World {
    /// Creates the secret of a stack, or gives it this content.
    pub fn deploy_secret(&mut self, name: &str, content: &str) {
        let mut new = Secret {
            id: SecretId::draw(&mut self.dice),
            ..Default::default()
        };
        new.spec.annotations.name = name.to_owned();
        new.spec.annotations.labels = [("com.docker.stack.namespace".into(), "stack".into())].into();
        new.spec.data = content.into();
        let writes = match self.state.secrets().named(name).next() {
            None => vec![Write::Create(new.into())],
            Some(current) if current.spec == new.spec => return,
            Some(current) => secret_versions::replace(&self.state, &**current, current.meta.version, new),
        };
        self.must(writes);
    }
}
