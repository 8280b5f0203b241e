//! The operations of the API, one file for each subject. Each operation is declared at its handler.

pub mod account;
pub mod artifacts;
pub mod audit;
pub mod backup;
pub mod caches;
pub mod connections;
pub mod credential_checks;
pub mod deletion;
pub mod deliveries;
pub mod deployments;
pub mod describe;
pub mod dispatches;
pub mod editions;
pub mod environments;
pub mod events;
pub mod failures;
pub mod forge_repos;
pub mod github_hooks;
pub mod hooks;
pub mod identity;
pub mod images;
pub mod jobs;
pub mod logs;
pub mod members;
pub mod migrations;
pub mod newest_artifact;
pub mod nodes;
pub mod notifications;
pub mod people;
pub mod personal_mail;
pub mod policy;
pub mod pools;
pub mod probes;
pub mod queue;
pub mod rebuilds;
mod registration;
pub mod repos;
pub mod run_list;
pub mod runs;
pub mod secrets;
pub mod sessions;
pub mod shells;
pub mod sign_in;
pub mod statements;
pub mod storage;
pub mod tokens;
pub mod usage;
pub mod variables;
pub mod workflow_policies;

use crate::declaration::{Declaration, Operation};

/// The router and the OpenAPI document know only the operations in this list.
pub(crate) const ALL: &[&Declaration] = &[
    probes::Health::DECLARATION,
    probes::Ready::DECLARATION,
    describe::Describe::DECLARATION,
    identity::GetOpenIdConfiguration::DECLARATION,
    identity::GetKeySet::DECLARATION,
    identity::GetIdentity::DECLARATION,
    identity::RotateIdentityKey::DECLARATION,
    nodes::GetCluster::DECLARATION,
    nodes::GetHealth::DECLARATION,
    members::ListMembers::DECLARATION,
    members::RemoveMember::DECLARATION,
    members::TransferLeader::DECLARATION,
    backup::TakeBackup::DECLARATION,
    backup::ListBackups::DECLARATION,
    nodes::ListNodes::DECLARATION,
    storage::GetStorage::DECLARATION,
    storage::GetLostOutput::DECLARATION,
    storage::ForgetLostOutput::DECLARATION,
    storage::GetNodeStorage::DECLARATION,
    nodes::ListActors::DECLARATION,
    nodes::GetNode::DECLARATION,
    nodes::DrainNode::DECLARATION,
    pools::ListPools::DECLARATION,
    pools::GetPool::DECLARATION,
    pools::PutPool::DECLARATION,
    pools::RemovePool::DECLARATION,
    images::ListImages::DECLARATION,
    images::RefreshImages::DECLARATION,
    editions::GetEditions::DECLARATION,
    editions::SwitchEdition::DECLARATION,
    tokens::ListTokens::DECLARATION,
    tokens::CreateToken::DECLARATION,
    sessions::CreateSignInLink::DECLARATION,
    tokens::RevokeToken::DECLARATION,
    account::GetMe::DECLARATION,
    account::ListOwnTokens::DECLARATION,
    account::CreateOwnToken::DECLARATION,
    account::RevokeOwnToken::DECLARATION,
    personal_mail::GetOwnMail::DECLARATION,
    personal_mail::ChooseOwnMail::DECLARATION,
    people::ListPeople::DECLARATION,
    people::RemovePerson::DECLARATION,
    people::ListRoles::DECLARATION,
    people::PutRole::DECLARATION,
    people::RemoveRole::DECLARATION,
    audit::ListAudit::DECLARATION,
    connections::ListConnections::DECLARATION,
    connections::PutConnection::DECLARATION,
    connections::RemoveConnection::DECLARATION,
    connections::CheckConnection::DECLARATION,
    forge_repos::ListForgeRepos::DECLARATION,
    forge_repos::EnableRepo::DECLARATION,
    forge_repos::DisableRepo::DECLARATION,
    migrations::GetMigration::DECLARATION,
    migrations::PutMigration::DECLARATION,
    github_hooks::ReceiveAppWebhook::DECLARATION,
    repos::ListRepos::DECLARATION,
    repos::PutVisibility::DECLARATION,
    repos::SwitchRepo::DECLARATION,
    credential_checks::CheckCredentials::DECLARATION,
    repos::GetRepo::DECLARATION,
    repos::PutRepo::DECLARATION,
    repos::RemoveRepo::DECLARATION,
    repos::ListWorkflows::DECLARATION,
    dispatches::Dispatch::DECLARATION,
    dispatches::TellRepository::DECLARATION,
    dispatches::StartTrial::DECLARATION,
    hooks::ReceiveWebhook::DECLARATION,
    deliveries::ListDeliveries::DECLARATION,
    deliveries::CancelDelivery::DECLARATION,
    deliveries::GetDelivery::DECLARATION,
    secrets::ListSecrets::DECLARATION,
    secrets::PutSecret::DECLARATION,
    secrets::RemoveSecret::DECLARATION,
    variables::ListVariables::DECLARATION,
    variables::PutVariable::DECLARATION,
    variables::RemoveVariable::DECLARATION,
    environments::ListEnvironments::DECLARATION,
    environments::PutEnvironment::DECLARATION,
    environments::RemoveEnvironment::DECLARATION,
    deployments::ListDeployments::DECLARATION,
    workflow_policies::ListWorkflowPolicies::DECLARATION,
    workflow_policies::PutWorkflowPolicy::DECLARATION,
    workflow_policies::RemoveWorkflowPolicy::DECLARATION,
    caches::ListCaches::DECLARATION,
    caches::RemoveCaches::DECLARATION,
    run_list::ListRuns::DECLARATION,
    runs::SubmitRun::DECLARATION,
    runs::GetRun::DECLARATION,
    runs::WatchRun::DECLARATION,
    runs::CancelRun::DECLARATION,
    runs::PauseRun::DECLARATION,
    runs::ResumeRun::DECLARATION,
    runs::ApproveRun::DECLARATION,
    runs::RerunRun::DECLARATION,
    deletion::DeleteRun::DECLARATION,
    deletion::DeleteLogs::DECLARATION,
    deletion::DeleteArtifact::DECLARATION,
    jobs::ListJobs::DECLARATION,
    jobs::GetJob::DECLARATION,
    jobs::ApproveJob::DECLARATION,
    jobs::RejectJob::DECLARATION,
    shells::OpenShell::DECLARATION,
    shells::WriteToShell::DECLARATION,
    shells::ReleaseJob::DECLARATION,
    jobs::ListAttempts::DECLARATION,
    jobs::GetAttempt::DECLARATION,
    queue::GetQueue::DECLARATION,
    policy::GetQueuePolicy::DECLARATION,
    policy::PutQueuePolicy::DECLARATION,
    queue::PlanJob::DECLARATION,
    queue::ExplainJob::DECLARATION,
    logs::ReadLog::DECLARATION,
    failures::GetFailure::DECLARATION,
    failures::GetRepoTests::DECLARATION,
    usage::GetUsage::DECLARATION,
    usage::GetUsageCsv::DECLARATION,
    artifacts::ListRunArtifacts::DECLARATION,
    artifacts::ListArtifacts::DECLARATION,
    artifacts::ReadArtifactZip::DECLARATION,
    artifacts::ReadArtifact::DECLARATION,
    newest_artifact::ReadNewestArtifact::DECLARATION,
    statements::GetStatement::DECLARATION,
    statements::FindFile::DECLARATION,
    statements::ListProvenanceKeys::DECLARATION,
    statements::RotateProvenanceKey::DECLARATION,
    rebuilds::RebuildJob::DECLARATION,
    rebuilds::CompareRuns::DECLARATION,
    events::WatchEvents::DECLARATION,
    notifications::ListNotificationRules::DECLARATION,
    notifications::PutNotificationRule::DECLARATION,
    notifications::RemoveNotificationRule::DECLARATION,
    notifications::TestNotificationRule::DECLARATION,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_filled_in_and_percent_encoded() {
        let put = secrets::PutSecret {
            repo: "a/b".into(),
            secret: "{repo}".into(),
            environment: Some("x y&".into()),
        };
        assert_eq!(put.path_and_query(), "/v1/repos/a%2Fb/secrets/%7Brepo%7D?environment=x%20y%26");
        assert_eq!(run_list::ListRuns::default().path_and_query(), "/v1/runs");
    }
}
