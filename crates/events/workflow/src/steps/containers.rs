//! Evaluates the expressions of a job's containers, before the job starts.

use domain::{Container, Service};

use super::StepSequencer;
use super::error::{FieldError, ServicesError};
use super::evaluate::Evaluator;
use crate::budget::{Budget, size_of_texts, size_of_variables};
use crate::compile::{compile_container, compile_services};
use crate::diagnostic_list::Diagnostics;
use crate::expression::Value;
use crate::model;
use crate::schema::{CONTAINER, Definition, SERVICE, SERVICES};
use crate::template::Template;

/// Limits the total size of a job's evaluated services.
const SERVICES_BUDGET: Budget = Budget::mebibytes(8);

impl StepSequencer {
    /// Evaluates the expressions of the job's own container.
    pub fn evaluate_container(&self) -> Result<Container, FieldError> {
        let e = self.container_evaluator();
        let container = match &*self.input.spec.computed_container {
            Some(computed) => {
                from_template(&e.check("container", &e.computed("container", computed)?, &CONTAINER)?)
            }
            None => evaluate(&e, &self.input.spec.container, &CONTAINER)?,
        };
        Ok(without_scheme(container))
    }

    /// Evaluates the expressions of the job's services.
    pub fn evaluate_services(&self) -> Result<Vec<Service>, ServicesError> {
        let e = self.container_evaluator();
        let mut services = Vec::new();
        if let Some(computed) = &*self.input.spec.computed_services {
            let template = e.check("services", &e.computed("services", computed)?, &SERVICES)?;
            let mut unchecked = Diagnostics::default();
            services = compile_services(&model::services(&template, &mut unchecked), &mut unchecked);
        }
        let mut budget = SERVICES_BUDGET;
        for Service { name, container } in &self.input.spec.services {
            let container = evaluate(&e, container, &SERVICE)
                .map_err(|error| ServicesError::Service { name: name.clone(), error })?;
            budget.take(size(&container)).map_err(ServicesError::TooLarge)?;
            services.push(Service { name: name.clone(), container });
        }
        let plain = |Service { name, container }| Service { name, container: without_scheme(container) };
        Ok(services.into_iter().map(plain).collect())
    }

    /// Returns true if the workflow names an image for the job's steps.
    pub(super) fn has_own_container(&self) -> bool {
        let spec = &self.input.spec;
        let may_have = !spec.container.image.is_empty() || spec.computed_container.is_some();
        // The image cannot depend on what steps do. Other keys can, and had no error when the job started.
        spec.expressions && may_have && !self.evaluate_container().is_ok_and(|own| own.image.is_empty())
    }

    /// A container's `credentials` and `env` can use the job's `env`.
    fn container_evaluator(&self) -> Evaluator<'static> {
        Evaluator::without_workspace(self.contexts(&self.env), self.input.spec.expressions, &self.input.path)
    }
}

fn evaluate(
    e: &Evaluator<'_>,
    container: &Container,
    definition: &'static Definition,
) -> Result<Container, FieldError> {
    let image = e.value("image", &container.image)?;
    // `container: ${{ }}` is stored as an image, because only its value shows whether it is a whole container.
    if !image.is_primitive()
        && *container == (Container { image: container.image.clone(), ..Container::default() })
    {
        return Ok(from_template(&e.check("container", &image, definition)?));
    }
    let (user, password) = &container.credentials;
    Ok(Container {
        image: image_name(e, &image)?,
        env: e.variables("env", &container.env)?,
        ports: e.texts("ports", &container.ports)?,
        volumes: e.texts("volumes", &container.volumes)?,
        options: e.text("options", &container.options)?,
        credentials: (e.text("credentials", user)?, e.text("credentials", password)?),
        entrypoint: e.text("entrypoint", &container.entrypoint)?,
        command: e.text("command", &container.command)?,
    })
}

/// Fails for a map or a list, which would otherwise turn into the word `Object` or `Array`.
fn image_name(e: &Evaluator<'_>, image: &Value) -> Result<String, FieldError> {
    Ok(e.check("image", image, &crate::schema::TEXT)?.text().unwrap_or_default())
}

/// Reads an evaluated container. The node checks its names, volumes and ports, as it does for every container.
fn from_template(template: &Template) -> Container {
    let mut unchecked = Diagnostics::default();
    compile_container(&model::container(template, &mut unchecked), "container", &mut unchecked)
}

/// GitHub accepts `docker://` before a container's image, as in a step's `uses`.
fn without_scheme(mut container: Container) -> Container {
    if let Some(image) = container.image.strip_prefix("docker://") {
        container.image = image.to_owned();
    }
    container
}

fn size(container: &Container) -> usize {
    let Container { image, env, ports, volumes, options, credentials, entrypoint, command } = container;
    let single = [image, options, &credentials.0, &credentials.1, entrypoint, command];
    size_of_texts(single.into_iter().chain(ports).chain(volumes)) + size_of_variables(env)
}
