//! Compares two runs: what they were given, what their jobs used, and the files that they kept.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use domain::{AttemptId, JobForm, Material, MaterialKind, Run, RunId};
use history::Condition;
use provenance::files;
use replication::ClusterStorage;

use super::search::same_workflow;
use super::{RunQueries, Runs};
use crate::conversions;
use crate::dto::network_records::RuleInForceView;
use crate::dto::{ChangeView, ComparisonView, dispatch_inputs};
use crate::problem::Problem;

const MAX_FILES: usize = 2000;

/// Values by kind and name.
type Facts = BTreeMap<(&'static str, String), String>;

fn changes(job: &str, [before, after]: [Facts; 2]) -> Vec<ChangeView> {
    let keys = BTreeSet::from_iter(
        before.keys().chain(after.keys()).filter(|key| before.get(key) != after.get(key)),
    );
    let change = |key @ (kind, name): &(&'static str, String)| ChangeView {
        job: job.to_owned(),
        kind: (*kind).to_owned(),
        name: name.clone(),
        before: before.get(key).cloned(),
        after: after.get(key).cloned(),
    };
    keys.into_iter().map(change).collect()
}

fn run_facts(run: &Run) -> Facts {
    let (git_ref, commit) = run.event.ref_and_commit();
    let own =
        [("commit", commit), ("ref", git_ref), ("event", run.event.kind.as_str()), ("workflow", &run.path)];
    let inputs = dispatch_inputs(&run.event).into_iter().map(|(name, value)| (("input", name), value));
    own.into_iter().map(|(name, value)| (("run", name.to_owned()), value.to_owned())).chain(inputs).collect()
}

fn value(Material { kind, digest, resolved, .. }: &Material) -> String {
    match kind {
        _ if digest.is_empty() => "used".to_owned(),
        MaterialKind::Source | MaterialKind::Action => digest.clone(),
        MaterialKind::Variable if !resolved.is_empty() => resolved.clone(),
        _ => format!("sha256:{digest}"),
    }
}

impl Runs<'_> {
    /// Returns the run that a rebuild repeats, or else the one that a rerun repeats, or else the previous available run of
    /// the same workflow and ref.
    pub(crate) async fn default_base(&self, id: RunId) -> Result<Option<RunId>, Problem> {
        let found = self.find(id.into()).await?;
        let Some(run) = found.run(id).cloned() else { return Ok(None) };
        let repeated = found.state.purpose(id).repeated_job().map(|job| job.run).or(run.rerun_of);
        let Some(search) = same_workflow(&run, 1).filter(|_| repeated.is_none()) else { return Ok(repeated) };
        let search = search.with(Condition::Ref(run.event.git_ref.clone())).with(Condition::NoTrial);
        let queries = self.load_matches(&[search.clone().before(id)]).await;
        // Numbers decide, because the ids of runs that were created at almost the same time can be in either order.
        let find = move |queries: &RunQueries| {
            let mut earlier = queries.loaded_runs(run.repo).filter(|(_, other)| other.number < run.number);
            earlier.find(|(id, other)| search.matches(&queries.state, *id, other)).map(|(id, _)| id)
        };
        queries.scan(find).await
    }
}

impl RunQueries {
    /// A rebuild is compared only with the job that it repeats.
    pub(crate) async fn compare(
        &self,
        storage: &ClusterStorage,
        runs: [RunId; 2],
    ) -> Result<ComparisonView, Problem> {
        let [base, run] = runs.map(|id| self.run(id).ok_or_else(|| Problem::not_found("run", &id)));
        let changes = changes("", [base?, run?].map(run_facts));
        let mut view = ComparisonView {
            base: runs[0].to_string(),
            run: runs[1].to_string(),
            changes,
            ..ComparisonView::default()
        };
        let mut jobs = BTreeMap::<&str, [Option<AttemptId>; 2]>::new();
        for (side, run) in runs.into_iter().enumerate() {
            for (id, job) in self.jobs_of(run).filter(|(_, job)| !matches!(job.form, JobForm::Group { .. })) {
                jobs.entry(&job.key).or_default()[side] = Some(job.attempt_id(id));
            }
        }
        jobs.retain(|_, attempts| {
            attempts.iter().zip(runs).all(|(one, run)| one.is_some() || !self.is_side_run(run))
        });
        for (key, attempts) in jobs {
            self.compare_materials(&mut view, key, attempts);
            self.compare_files(storage, &mut view, key, attempts)
                .await
                .map_err(Problem::unreadable_output)?;
        }
        view.files.sort_by_key(|file| file.same);
        view.files.truncate(MAX_FILES);
        Ok(view)
    }

    fn compare_materials(&self, view: &mut ComparisonView, key: &str, attempts: [Option<AttemptId>; 2]) {
        let mut sides = <[Facts; 2]>::default();
        let materials = attempts.map(|id| self.state.materials(id?));
        let are_both_known = materials.iter().all(Option::is_some);
        for (side, facts) in sides.iter_mut().enumerate() {
            let Some((id, job)) = attempts[side].and_then(|id| Some((id, self.job(id.job)?))) else {
                continue;
            };
            facts.insert(
                ("job", "outcome".to_owned()),
                job.outcome().map_or(job.state.as_str(), |it| it.as_str()).to_owned(),
            );
            if job.attempts > 0 && materials[side].is_none_or(|used| used.is_incomplete) {
                view.warnings
                    .push(format!("not everything that job {key} of run {} uses is recorded", id.job.run));
            }
            let record =
                self.attempt(id).and_then(|attempt| attempt.network_record()).filter(|_| are_both_known);
            for rule in record.into_iter().flat_map(|record| &record.rules) {
                let RuleInForceView { name, mode } = RuleInForceView::from(rule);
                facts.insert(("job", name), format!("{mode} {:.12}", hex::encode(rule.digest)));
            }
            for one in materials[side].iter().filter(|_| are_both_known).flat_map(|used| &used.list) {
                let entry = facts.entry((one.kind.as_str(), one.name.clone()));
                entry.and_modify(|known| *known += &format!(" {}", value(one))).or_insert_with(|| value(one));
            }
        }
        view.changes.extend(changes(key, sides));
    }

    async fn compare_files(
        &self,
        storage: &ClusterStorage,
        view: &mut ComparisonView,
        key: &str,
        attempts: [Option<AttemptId>; 2],
    ) -> io::Result<()> {
        let [before, after] =
            attempts.map(|id| id.map(|id| files::artifacts_of(&self.state, id)).unwrap_or_default());
        let is_rebuild = attempts[1].is_some_and(|id| self.is_side_run(id.job.run));
        let known = files::base_names(&before);
        for name in files::base_names(before.iter().chain(&after)) {
            if is_rebuild && !known.contains(name) {
                view.warnings.push(format!(
                    "left out the artifact {name:?}, which the original does not have (any more)"
                ));
                continue;
            }
            for (path, pair) in files::pair(storage, [&before, &after], name).await? {
                let count = if pair.is_same() { &mut view.same_files } else { &mut view.different_files };
                *count += 1;
                if *count <= MAX_FILES as u64 {
                    view.files.push(conversions::compared_file(key, name, path, pair));
                }
            }
        }
        Ok(())
    }
}
