//! Evaluates the expressions of a job's containers, before the job starts.

use domain::{Container, Service};

use super::Course;
use crate::budget::{Budget, size_of_texts, size_of_variables};

/// For all services of a job together, after they are evaluated.
const SERVICES: Budget = Budget::mebibytes(8);

impl Course {
    /// Evaluates the expressions of one of the job's containers.
    pub fn container(&self, container: &Container) -> Result<Container, String> {
        let e = self.before();
        let (user, password) = &container.credentials;
        Ok(Container {
            image: e.name("image", &container.image)?,
            env: e.variables("env", &container.env)?,
            ports: e.texts("ports", &container.ports)?,
            volumes: e.texts("volumes", &container.volumes)?,
            options: e.text("options", &container.options)?,
            credentials: (e.text("credentials", user)?, e.text("credentials", password)?),
            entrypoint: e.text("entrypoint", &container.entrypoint)?,
            command: e.text("command", &container.command)?,
        })
    }

    /// Evaluates the expressions of the job's services.
    pub fn services(&self) -> Result<Vec<Service>, String> {
        let (mut services, mut budget) = (Vec::new(), SERVICES);
        for Service { name, container } in &self.given.spec.services {
            let container = self.container(container).map_err(|why| format!("services.{name}: {why}"))?;
            budget.take(size(&container)).map_err(|over| format!("services: the values take {over}"))?;
            services.push(Service { name: name.clone(), container });
        }
        Ok(services)
    }
}

fn size(container: &Container) -> usize {
    let Container { image, env, ports, volumes, options, credentials, entrypoint, command } = container;
    let single = [image, options, &credentials.0, &credentials.1, entrypoint, command];
    size_of_texts(single.into_iter().chain(ports).chain(volumes)) + size_of_variables(env)
}
