//! Releases 0.1 and 0.2 stored a text with expressions in it as one call of `format`, and named a step after the first
//! line of that. Both mean what the text as written means, so the comparison converts today's texts to that form.

use domain::{Action, Container, JobSpec, StepSpec, Variables};

pub fn of_job(spec: &JobSpec) -> JobSpec {
    let mut spec = spec.clone();
    spec.services
        .iter_mut()
        .map(|service| &mut service.container)
        .chain([&mut spec.container])
        .for_each(container);
    [&mut spec.env, &mut spec.outputs].into_iter().for_each(variables);
    text(&mut spec.environment_url);
    spec.steps.iter_mut().for_each(step);
    spec
}

fn container(one: &mut Container) {
    let Container { image, env, ports, volumes, options, credentials: (user, password), entrypoint, command } =
        one;
    [image, options, user, password, entrypoint, command]
        .into_iter()
        .chain(ports)
        .chain(volumes)
        .for_each(text);
    variables(env);
}

fn step(one: &mut StepSpec) {
    let StepSpec { name, action, env, timeout_minutes, continue_on_error, .. } = one;
    let is_made_up =
        matches!(action, Action::Run { script, .. } if *name == workflow::default_script_title(script));
    [&mut *name, timeout_minutes, continue_on_error].into_iter().for_each(text);
    variables(env);
    match action {
        Action::Run { script, shell, working_directory } => {
            [&mut *script, shell, working_directory].into_iter().for_each(text);
            if is_made_up {
                *name = format!("Run {:.100}", script.lines().next().unwrap_or_default());
            }
        }
        Action::Native { with, .. } | Action::Docker { with, .. } => variables(with),
        Action::Composite { inputs, steps, outputs, .. } => {
            [inputs, outputs].into_iter().for_each(variables);
            steps.iter_mut().for_each(step);
        }
        Action::Wait { .. } => {}
        Action::Program(program) => variables(&mut program.inputs),
    }
}

pub fn variables(all: &mut Variables) {
    all.iter_mut().flat_map(|(name, value)| [name, value]).for_each(text);
}

fn text(text: &mut String) {
    let mut format = String::new();
    let mut arguments = Vec::new();
    let mut rest = text.as_str();
    let escaped = |plain: &str| plain.replace('\'', "''").replace('{', "{{").replace('}', "}}");
    while let Some((plain, inside)) = rest.split_once("${{") {
        let is_end = |at: &usize| {
            inside.as_bytes()[*at..].starts_with(b"}}") && inside[..*at].matches('\'').count() % 2 == 0
        };
        let Some(end) = (0..inside.len()).find(is_end) else { return };
        format += &format!("{}{{{}}}", escaped(plain), arguments.len());
        arguments.push(inside[..end].trim());
        rest = &inside[end + 2..];
    }
    format += &escaped(rest);
    if !arguments.is_empty() && format != "{0}" {
        *text = format!("${{{{ format('{format}', {}) }}}}", arguments.join(", "));
    }
}
