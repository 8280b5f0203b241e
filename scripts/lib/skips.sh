# shellcheck shell=bash
# The only list of tests that may be left out, each because of something that scripts/test.sh cannot install.
#
# A test never decides to skip itself: it fails if it lacks something. scripts/test.sh sources this file, and
# names the tests that it leaves out. Name a test as FILE::FUNCTION; tests/tidy checks that it exists.

list_skips() {
    skip_unless is_root "root" \
        node/tests/docker_package.rs::container_image_starts_a_working_node \
        node/tests/docker_package.rs::debian_package_has_a_valid_unit_that_starts_a_working_node \
        node/tests/docker_package.rs::release_has_the_binary_the_package_and_the_image_with_checksums \
        crates/events/git/src/placing.rs::chown_changes_links_and_not_their_targets \
        crates/events/git/tests/workspace.rs::packs_of_a_spare_stay_only_if_they_are_whole_and_of_the_same_commit \
        crates/output/storage/src/caches/tests.rs::modes_owners_times_and_links_come_back \
        crates/events/git/tests/workspace.rs::files_of_another_owner_are_unchanged_for_git
    skip_unless can_make_networks "permission to make network namespaces" \
        tests/chaos/tests/fresh.rs::jobs_with_shortcuts_end_as_on_a_fresh_machine \
        tests/chaos/tests/network.rs::jobs_are_recorded_and_reach_only_what_their_lists_allow \
        node/tests/docker_rootless.rs::networks_of_a_job_and_its_engine_take_the_mtu_of_the_route \
        crates/jobs/containers/src/docker/firewall/tests.rs::job_reaches_other_servers_but_not_its_node_or_metadata_services
    skip_unless engine_has_fuse "a Docker engine with /dev/fuse" \
        node/tests/docker_doctor.rs::job_runs_with_its_service_and_its_engine_and_leaves_no_files \
        node/tests/docker_rootless/builders.rs::next_builder_has_the_state_of_the_last_in_the_same_kind_of_engine \
        node/tests/docker_rootless/builders.rs::builder_starts_empty_for_main_and_for_a_tag \
        node/tests/docker_rootless/builders.rs::real_buildkit_keeps_layers_and_cache_mounts \
        node/tests/docker_reference.rs::jobs_differ_from_plain_docker_only_as_listed \
        node/tests/docker_rootless.rs::networks_of_a_job_and_its_engine_take_the_mtu_of_the_route \
        node/tests/docker_rootless.rs::old_and_new_clients_treat_a_service_as_an_ordinary_container \
        node/tests/docker_rootless/mirrors.rs::rootless_engine_and_its_builders_pull_with_the_login_of_the_node \
        node/tests/docker_rootless.rs::job_and_containers_share_ports_files_and_memory \
        tests/chaos/tests/fresh.rs::jobs_with_shortcuts_end_as_on_a_fresh_machine \
        node/tests/docker_rootless.rs::folders_share_files_but_no_sockets \
        node/tests/docker_rootless.rs::fork_is_told_how_to_get_an_engine \
        node/tests/docker_rootless.rs::engine_starts_at_first_use_and_sees_neither_the_node_nor_another_job \
        node/tests/docker_rootless.rs::next_job_gets_the_built_layers_but_another_repository_does_not \
        node/tests/docker_rootless.rs::main_builds_afresh_and_saves_layers_only_when_branches_gain \
        node/tests/docker_rootless.rs::layers_have_the_scopes_of_caches_and_damage_is_a_miss \
        node/tests/docker_rootless.rs::rootless_engine_sees_a_folder_that_the_job_has_named_workspace \
        node/tests/docker_rootless.rs::rootless_engine_sees_the_folders_and_services_of_its_job
    skip_unless has_buildkit "an image of BuildKit with the tag troupe/buildkit:local" \
        node/tests/docker_rootless/builders.rs::real_buildkit_keeps_layers_and_cache_mounts
    skip_unless can_cut_links "permission to call pidfd_getfd" \
        tests/chaos/tests/copies.rs::copy_goes_to_another_node_if_its_receiver_is_destroyed \
        tests/chaos/tests/copies.rs::draining_node_gives_its_only_copies_away \
        tests/chaos/tests/event_stream.rs::stream_resumes_at_a_node_that_is_behind \
        tests/chaos/tests/hangs.rs::closed_port_leader \
        tests/chaos/tests/hangs.rs::closed_port_follower \
        tests/chaos/tests/hangs.rs::one_way_cut_leader \
        tests/chaos/tests/hangs.rs::one_way_cut_follower \
        tests/chaos/tests/hangs.rs::one_way_cut_worker \
        tests/chaos/tests/hangs.rs::cut_off_follower \
        tests/chaos/tests/hangs.rs::far_peer_takes_over_when_it_is_asked \
        tests/chaos/tests/hangs.rs::lost_large_packets_leader \
        tests/chaos/tests/hangs.rs::lost_large_packets_follower \
        tests/chaos/tests/hangs.rs::lost_large_packets_worker \
        tests/chaos/tests/hangs.rs::round_trip_of_170_ms_leader \
        tests/chaos/tests/hangs.rs::round_trip_of_170_ms_follower \
        tests/chaos/tests/hangs.rs::round_trip_of_300_ms_leader \
        tests/chaos/tests/hangs.rs::round_trip_of_300_ms_follower \
        tests/chaos/tests/hangs.rs::round_trip_of_300_ms_worker \
        tests/chaos/tests/hangs.rs::round_trip_of_600_ms_leader \
        tests/chaos/tests/hangs.rs::round_trip_of_600_ms_follower \
        tests/chaos/tests/hangs.rs::follower_that_gets_no_entries_stops_accepting_a_revoked_token \
        tests/chaos/tests/health.rs::nodes_that_cannot_reach_each_other_have_no_leader \
        tests/chaos/tests/members.rs::removed_node_deletes_its_containers_and_networks \
        tests/chaos/tests/partitions.rs::frozen_leader_is_replaced_and_returns_as_a_follower \
        tests/chaos/tests/partitions.rs::isolated_leader_is_replaced_and_nothing_is_lost \
        tests/chaos/tests/partitions.rs::leader_that_cannot_receive_is_replaced_and_nothing_is_lost \
        tests/chaos/tests/partitions.rs::leader_that_cannot_send_is_replaced_and_nothing_is_lost \
        tests/chaos/tests/partitions.rs::returning_follower_does_not_depose_the_leader \
        tests/chaos/tests/workers.rs::job_goes_on_when_its_peer_or_the_leader_fails \
        tests/chaos/tests/workers.rs::job_of_a_destroyed_worker_runs_elsewhere_and_its_log_stays \
        tests/chaos/tests/workers.rs::killed_worker_adopts_its_job \
        tests/chaos/tests/workers.rs::job_ends_with_the_log_so_far_if_no_peer_has_room
    skip_unless can_run_sshd "permission to chroot, which sshd needs as root" \
        crates/events/git/tests/checkouts.rs::ssh_checkout_needs_the_right_key_and_an_unchanged_host_key \
        node/tests/agent_hosts.rs::job_leaves_a_full_host_which_is_unfit_until_it_has_room \
        node/tests/agent_hosts.rs::job_that_fills_its_host_fails_and_chunks_make_room \
        node/tests/agent_hosts.rs::folder_of_root_is_moved_aside_and_named_while_it_is_there \
        node/tests/agent_jobs.rs::job_on_a_host_has_checkout_actions_caches_and_artifacts \
        node/tests/agent_jobs.rs::cancelled_job_leaves_no_process_or_file_on_its_host \
        node/tests/agent_jobs.rs::host_refuses_containers_and_gets_no_job_of_a_fork \
        node/tests/agent_jobs.rs::one_command_adds_a_host_whose_key_stays_pinned \
        tests/chaos/tests/drivers.rs::job_on_a_machine_loses_no_line_with_its_stream_its_node_or_the_leader \
        tests/chaos/tests/drivers.rs::agent_ends_the_job_of_a_dead_node_by_itself \
        tests/chaos/tests/drivers.rs::job_of_a_killed_agent_runs_again \
        node/tests/tokens.rs::step_pushes_a_tag_with_an_ssh_key \
        node/tests/workers.rs::worker_fetches_over_ssh_without_the_key
    skip_unless can_mount "permission to mount a disk" \
        tests/chaos/tests/chaos.rs::cluster_survives_lost_leaders_bad_links_and_a_stopped_engine \
        tests/chaos/tests/copies.rs::disk_that_fills_refuses_the_upload_and_takes_no_copies \
        tests/chaos/tests/fillers.rs::job_that_fills_dockers_disk_is_stopped \
        tests/chaos/tests/fillers.rs::job_that_fills_the_disk_in_any_way_is_stopped_and_its_neighbour_goes_on \
        tests/chaos/tests/fillers.rs::jobs_that_fill_all_peers_fail_once_and_the_cluster_goes_on \
        tests/chaos/tests/fillers.rs::log_that_is_too_large_for_the_peer_holds_neither_its_job_nor_the_disk \
        tests/chaos/tests/health.rs::node_with_a_full_disk_takes_no_work \
        tests/chaos/tests/space.rs::a_full_disk_refuses_new_work_and_recovers_without_a_restart \
        tests/chaos/tests/space.rs::peers_start_elect_and_cancel_without_a_free_byte_or_inode \
        tests/chaos/tests/space.rs::leader_with_a_nearly_full_disk_hands_over_so_that_new_work_continues
    skip_unless can_open_many_files "a hard limit of 11,240 open files" \
        tests/chaos/tests/connections.rs::ten_thousand_connections_are_capped_and_disturb_neither_raft_nor_builds
    skip_unless has_released_commit "the commit of the previous release, which a shallow clone lacks" \
        tests/chaos/tests/upgrade.rs::builds_continue_during_a_rolling_upgrade_with_one_downgrade \
        tests/chaos/tests/upgrade.rs::worker_of_the_previous_release_joins_after_the_agreement_and_gets_jobs \
        tests/chaos/tests/upgrade.rs::upgraded_follower_catches_up_with_a_leader_of_the_previous_release \
        tests/chaos/tests/upgrade.rs::scenarios_of_the_previous_release_keep_their_effects \
        tests/chaos/tests/upgrade.rs::worker_that_is_away_delays_the_agreement_and_works_when_it_returns \
        tests/chaos/tests/upgrade.rs::submits_survive_a_rolling_upgrade_with_one_downgrade
    skip_unless can_get_sccache "an sccache with WebDAV, or micromamba to install one" \
        node/tests/toolkit.rs::sccache_hits_in_a_second_job
    skip_unless can_get_go "Go 1.24, or micromamba to install it" \
        node/tests/compiler_caches.rs::go_reuses_packages_but_runs_its_tests \
        node/tests/compiler_caches.rs::go_gets_its_directory_in_one_request \
        node/tests/compiler_caches.rs::go_is_warm_on_a_branch_that_misses_its_own_cache \
        node/tests/compiler_caches.rs::step_that_turns_the_caches_off_does_not_see_gos_directory \
        node/tests/compiler_caches.rs::go_and_maven_find_their_downloads_but_not_what_a_job_has_installed
    skip_unless has_corpora "third-party test data (TROUPE_CORPORA)" \
        crates/events/forge/tests/corpus.rs::every_github_payload_is_normalised_or_answered \
        crates/events/forge/tests/corpus.rs::every_payload_of_every_forge_is_normalised_or_answered \
        crates/events/forge/tests/corpus.rs::no_other_field_of_a_genuine_payload_is_needed \
        crates/events/forge/tests/corpus.rs::pushes_tags_and_pull_requests_agree_with_the_golden_files \
        node/tests/interfaces/workflows.rs::workflows_of_others_that_were_accepted_are_the_same_jobs \
        crates/events/workflow/tests/acceptance.rs::workflow_files_of_well_known_projects_are_accepted \
        crates/events/workflow/tests/expression_corpus.rs::every_recorded_expression_agrees \
        crates/events/workflow/tests/reader_corpus.rs::every_file_is_read_as_recorded \
        crates/events/workflow/tests/reader_corpus.rs::valid_workflows_are_read
}

is_root() { [[ $(id -u) -eq 0 ]]; }

can_make_networks() { is_root && unshare --net true 2>/dev/null; }

engine_has_fuse() {
    ! needs_docker || docker run --rm --network none --device /dev/fuse troupe/busybox:local true 2>/dev/null
}

has_buildkit() { ! needs_docker || docker image inspect troupe/buildkit:local >/dev/null 2>&1; }

# The numbers are those of pidfd_open and pidfd_getfd on every architecture.
can_cut_links() { perl -e 'exit(syscall(438, syscall(434, $$ + 0, 0), 0, 0) < 0 ? 1 : 0)' </dev/null; }

can_run_sshd() { ! is_root || chroot / true 2>/dev/null; }

can_mount() {
    local at status=0
    at=$(mktemp -d)
    { mount -t tmpfs -o size=1m tmpfs "$at" && umount "$at"; } 2>/dev/null || status=1
    rmdir "$at"
    return "$status"
}

can_open_many_files() { [[ $(ulimit -Hn) == unlimited || $(ulimit -Hn) -ge 11240 ]]; }

# This is `released::PREVIOUS` of tests/chaos.
has_released_commit() { git cat-file -e 2caab410b9415bdebd87419f7a0ff847b5e4d623 2>/dev/null; }

has_sccache() { [[ $(sccache --help 2>/dev/null) =~ WebDAV:\ +true ]]; }
can_get_sccache() { has_sccache || on_path micromamba; }

has_go() { go help environment 2>/dev/null | grep GOCACHEPROG >/dev/null; }
can_get_go() { has_go || on_path micromamba; }

has_corpora() { [[ -d ${TROUPE_CORPORA:-../shared/corpora} ]]; }

# The functions of the tests that are left out, and a line for each thing that is missing.
SKIPPED_TESTS=() SKIP_REASONS=()

# Arguments: CHECK "WHAT THE TESTS NEED" TEST...
skip_unless() {
    "$1" && return 0
    local tests=("${@:3}")
    SKIPPED_TESTS+=("${tests[@]##*::}")
    SKIP_REASONS+=("SKIPPED for lack of $2: ${tests[*]##*::}")
}
