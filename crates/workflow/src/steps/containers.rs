//! Evaluates the expressions of a job's containers, before the job starts.

use domain::{Container, Service};

use super::StepSequencer;
use crate::budget::{Budget, size_of_texts, size_of_variables};

/// Limits the total size of a job's evaluated services.
const SERVICES_BUDGET: Budget = Budget::mebibytes(8);

impl StepSequencer {
    /// Evaluates the expressions of one of the job's containers.
    pub fn evaluate_container(&self, container: &Container) -> Result<Container, String> {
        let e = self.pre_job_evaluator();
        let (user, password) = &container.credentials;
        Ok(Container {
            image: e.scalar_text("image", &container.image)?,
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
    pub fn evaluate_services(&self) -> Result<Vec<Service>, String> {
        let (mut services, mut budget) = (Vec::new(), SERVICES_BUDGET);
        for Service { name, container } in &self.input.spec.services {
            let container =
                self.evaluate_container(container).map_err(|why| format!("services.{name}: {why}"))?;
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
