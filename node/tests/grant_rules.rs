//! The rule of each operation for limited tokens. `grants.rs` checks that the API follows it.

/// How an operation treats a caller who has a right for only some repositories.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Rule {
    /// It takes no token.
    Open,
    /// It refuses the token.
    Refused,
    /// Its path names something of a repository. That of another team looks like a missing one.
    Named,
    /// It lists only what the token may see.
    Filtered,
    /// It is about ad hoc jobs, and refuses a token whose grant lacks them.
    AdHoc,
    /// It says nothing about repositories.
    Shared,
    /// It is about the caller's person, and refuses a service token.
    Personal,
    /// It asks the forge about the repository in its path, and refuses a service token.
    InForge,
}

pub fn rule(id: &str) -> Rule {
    let rules = [
        (
            Rule::Open,
            "health ready describe receiveWebhook receiveAppWebhook getOpenIdConfiguration getKeySet listProvenanceKeys",
        ),
        (
            Rule::Refused,
            "getCluster getHealth listMembers removeMember transferLeader takeBackup listBackups drainNode listActors \
             getStorage getLostOutput forgetLostOutput getNodeStorage listTokens createToken revokeToken \
             putRepo removeRepo getQueuePolicy putQueuePolicy listPeople removePerson listRoles putRole \
             removeRole listAudit listConnections putConnection checkConnection removeConnection getIdentity rotateIdentityKey \
             listWorkflowPolicies putWorkflowPolicy removeWorkflowPolicy rotateProvenanceKey listPools getPool \
             changeNetworkList removeNetworkList listConfig changeConfig \
             putPool removePool listImages refreshImages exportSettings applySettings",
        ),
        (
            Rule::Named,
            "getRepo listWorkflows dispatch tellRepository getDelivery cancelDelivery listSecrets putSecret \
             removeSecret listVariables putVariable removeVariable listEnvironments putEnvironment \
             removeEnvironment listCaches removeCaches getRun watchRun cancelRun pauseRun resumeRun approveRun \
             rerunRun getJob approveJob rejectJob listAttempts getAttempt explainJob readLog listRunArtifacts \
             listArtifacts readArtifactZip readArtifact putVisibility checkCredentials disableRepo \
             listNotificationRules putNotificationRule removeNotificationRule testNotificationRule getFailure \
             getRepoTests startTrial openShell writeToShell releaseJob getStatement rebuildJob compareRuns \
             readNewestArtifact switchRepo deleteRun deleteLogs deleteArtifact listDeployments getVerdict \
             prioritizeRun previewDeployment rollBack listRunHosts proposeHosts putRepoOptions",
        ),
        (
            Rule::Filtered,
            "listNetworkLists \
             listRepos listDeliveries listRuns listJobs getQueue watchEvents findFile getUsage getUsageCsv searchLogs \
             searchHosts",
        ),
        (Rule::AdHoc, "submitRun planJob listSchedules putSchedule runSchedule removeSchedule"),
        (Rule::Shared, "createSignInLink listNodes getNode getMe"),
        (
            Rule::Personal,
            "listOwnTokens createOwnToken revokeOwnToken listForgeRepos getOwnMail chooseOwnMail",
        ),
        (Rule::InForge, "enableRepo getMigration putMigration"),
    ];
    let found = rules.into_iter().find(|(_, ids)| ids.split_whitespace().any(|known| known == id));
    found.unwrap_or_else(|| panic!("{id} has no rule for limited tokens; add one")).0
}
