//! The handlers of the API, one file for each subject. The file of the same name in `api-model` declares their
//! operations.

pub mod account;
pub mod artifacts;
pub mod audit;
pub mod backup;
pub mod caches;
pub mod config;
pub mod connections;
pub mod credential_checks;
pub mod deletion;
pub mod deliveries;
pub mod deployments;
pub mod describe;
pub mod dispatches;
pub mod environments;
pub mod events;
pub mod failures;
pub mod forge_repos;
pub mod github_hooks;
pub mod hooks;
pub mod identity;
pub mod images;
pub mod jobs;
pub mod log_search;
pub mod logs;
pub mod members;
pub mod migrations;
pub mod network_lists;
pub mod network_records;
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
pub(crate) mod registration;
pub mod repos;
pub mod run_list;
pub mod runs;
pub mod schedules;
pub mod secrets;
pub mod sessions;
pub mod shells;
pub mod sign_in;
pub mod statements;
pub mod storage;
pub mod stored_settings;
pub mod tokens;
pub mod usage;
pub mod variables;
pub mod verdicts;
pub mod workflow_policies;

use crate::endpoint::{Endpoint, Served as _};

/// The router and the OpenAPI document know only the operations in this list.
#[doc(hidden)]
pub const ALL: &[&Endpoint] = &[
    probes::Health::ENDPOINT,
    probes::Ready::ENDPOINT,
    describe::Describe::ENDPOINT,
    identity::GetOpenIdConfiguration::ENDPOINT,
    identity::GetKeySet::ENDPOINT,
    identity::GetIdentity::ENDPOINT,
    identity::RotateIdentityKey::ENDPOINT,
    nodes::GetCluster::ENDPOINT,
    nodes::GetHealth::ENDPOINT,
    members::ListMembers::ENDPOINT,
    members::RemoveMember::ENDPOINT,
    members::TransferLeader::ENDPOINT,
    backup::TakeBackup::ENDPOINT,
    backup::ListBackups::ENDPOINT,
    nodes::ListNodes::ENDPOINT,
    stored_settings::ExportSettings::ENDPOINT,
    stored_settings::ApplySettings::ENDPOINT,
    stored_settings::PutRepoOptions::ENDPOINT,
    storage::GetStorage::ENDPOINT,
    storage::GetLostOutput::ENDPOINT,
    storage::ForgetLostOutput::ENDPOINT,
    storage::GetNodeStorage::ENDPOINT,
    nodes::ListActors::ENDPOINT,
    nodes::GetNode::ENDPOINT,
    nodes::DrainNode::ENDPOINT,
    pools::ListPools::ENDPOINT,
    pools::GetPool::ENDPOINT,
    pools::PutPool::ENDPOINT,
    pools::RemovePool::ENDPOINT,
    images::ListImages::ENDPOINT,
    images::RefreshImages::ENDPOINT,
    schedules::ListSchedules::ENDPOINT,
    schedules::PutSchedule::ENDPOINT,
    schedules::RunSchedule::ENDPOINT,
    schedules::RemoveSchedule::ENDPOINT,
    tokens::ListTokens::ENDPOINT,
    tokens::CreateToken::ENDPOINT,
    sessions::CreateSignInLink::ENDPOINT,
    tokens::RevokeToken::ENDPOINT,
    account::GetMe::ENDPOINT,
    account::ListOwnTokens::ENDPOINT,
    account::CreateOwnToken::ENDPOINT,
    account::RevokeOwnToken::ENDPOINT,
    personal_mail::GetOwnMail::ENDPOINT,
    personal_mail::ChooseOwnMail::ENDPOINT,
    people::ListPeople::ENDPOINT,
    people::RemovePerson::ENDPOINT,
    people::ListRoles::ENDPOINT,
    people::PutRole::ENDPOINT,
    people::RemoveRole::ENDPOINT,
    audit::ListAudit::ENDPOINT,
    connections::ListConnections::ENDPOINT,
    connections::PutConnection::ENDPOINT,
    connections::RemoveConnection::ENDPOINT,
    connections::CheckConnection::ENDPOINT,
    forge_repos::ListForgeRepos::ENDPOINT,
    forge_repos::EnableRepo::ENDPOINT,
    forge_repos::DisableRepo::ENDPOINT,
    migrations::GetMigration::ENDPOINT,
    migrations::PutMigration::ENDPOINT,
    github_hooks::ReceiveAppWebhook::ENDPOINT,
    repos::ListRepos::ENDPOINT,
    repos::PutVisibility::ENDPOINT,
    repos::SwitchRepo::ENDPOINT,
    credential_checks::CheckCredentials::ENDPOINT,
    repos::GetRepo::ENDPOINT,
    repos::PutRepo::ENDPOINT,
    repos::RemoveRepo::ENDPOINT,
    repos::ListWorkflows::ENDPOINT,
    dispatches::Dispatch::ENDPOINT,
    dispatches::TellRepository::ENDPOINT,
    dispatches::StartTrial::ENDPOINT,
    hooks::ReceiveWebhook::ENDPOINT,
    deliveries::ListDeliveries::ENDPOINT,
    deliveries::CancelDelivery::ENDPOINT,
    deliveries::GetDelivery::ENDPOINT,
    secrets::ListSecrets::ENDPOINT,
    secrets::PutSecret::ENDPOINT,
    secrets::RemoveSecret::ENDPOINT,
    variables::ListVariables::ENDPOINT,
    variables::PutVariable::ENDPOINT,
    variables::RemoveVariable::ENDPOINT,
    environments::ListEnvironments::ENDPOINT,
    environments::PutEnvironment::ENDPOINT,
    environments::RemoveEnvironment::ENDPOINT,
    deployments::ListDeployments::ENDPOINT,
    deployments::PreviewDeployment::ENDPOINT,
    deployments::RollBack::ENDPOINT,
    network_lists::ListNetworkLists::ENDPOINT,
    network_lists::ChangeNetworkList::ENDPOINT,
    network_lists::RemoveNetworkList::ENDPOINT,
    workflow_policies::ListWorkflowPolicies::ENDPOINT,
    workflow_policies::PutWorkflowPolicy::ENDPOINT,
    workflow_policies::RemoveWorkflowPolicy::ENDPOINT,
    caches::ListCaches::ENDPOINT,
    caches::RemoveCaches::ENDPOINT,
    run_list::ListRuns::ENDPOINT,
    verdicts::GetVerdict::ENDPOINT,
    runs::SubmitRun::ENDPOINT,
    runs::GetRun::ENDPOINT,
    runs::WatchRun::ENDPOINT,
    runs::CancelRun::ENDPOINT,
    runs::PauseRun::ENDPOINT,
    runs::ResumeRun::ENDPOINT,
    runs::PrioritizeRun::ENDPOINT,
    runs::ApproveRun::ENDPOINT,
    runs::RerunRun::ENDPOINT,
    deletion::DeleteRun::ENDPOINT,
    deletion::DeleteLogs::ENDPOINT,
    deletion::DeleteArtifact::ENDPOINT,
    jobs::ListJobs::ENDPOINT,
    jobs::GetJob::ENDPOINT,
    jobs::ApproveJob::ENDPOINT,
    jobs::RejectJob::ENDPOINT,
    shells::OpenShell::ENDPOINT,
    shells::WriteToShell::ENDPOINT,
    shells::ReleaseJob::ENDPOINT,
    jobs::ListAttempts::ENDPOINT,
    jobs::GetAttempt::ENDPOINT,
    queue::GetQueue::ENDPOINT,
    config::ListConfig::ENDPOINT,
    config::ChangeConfig::ENDPOINT,
    policy::GetQueuePolicy::ENDPOINT,
    policy::PutQueuePolicy::ENDPOINT,
    queue::PlanJob::ENDPOINT,
    queue::ExplainJob::ENDPOINT,
    logs::ReadLog::ENDPOINT,
    log_search::SearchLogs::ENDPOINT,
    network_records::ListRunHosts::ENDPOINT,
    network_records::SearchHosts::ENDPOINT,
    network_records::ProposeHosts::ENDPOINT,
    failures::GetFailure::ENDPOINT,
    failures::GetRepoTests::ENDPOINT,
    usage::GetUsage::ENDPOINT,
    usage::GetUsageCsv::ENDPOINT,
    artifacts::ListRunArtifacts::ENDPOINT,
    artifacts::ListArtifacts::ENDPOINT,
    artifacts::ReadArtifactZip::ENDPOINT,
    artifacts::ReadArtifact::ENDPOINT,
    newest_artifact::ReadNewestArtifact::ENDPOINT,
    statements::GetStatement::ENDPOINT,
    statements::FindFile::ENDPOINT,
    statements::ListProvenanceKeys::ENDPOINT,
    statements::RotateProvenanceKey::ENDPOINT,
    rebuilds::RebuildJob::ENDPOINT,
    rebuilds::CompareRuns::ENDPOINT,
    events::WatchEvents::ENDPOINT,
    notifications::ListNotificationRules::ENDPOINT,
    notifications::PutNotificationRule::ENDPOINT,
    notifications::RemoveNotificationRule::ENDPOINT,
    notifications::TestNotificationRule::ENDPOINT,
];
