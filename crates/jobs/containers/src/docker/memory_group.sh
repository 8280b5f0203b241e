#!/bin/sh
# Creates or removes the control group in which a job's containers share their memory. Runs in a container that sees
# the engine's machine. The group lies beside that container's own, so limits for all containers include it. It gets that
# container's CPU weight, because the weights of the job's containers count only within the group.
#
#   create NAME BYTES    prints `parent GROUP`, where GROUP is the value for `--cgroup-parent`
#   remove NAME
set -eu
action=$1 name=$2 bytes=${3:-}

if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    top=/sys/fs/cgroup limit=memory.max swap_limit=memory.swap.max swap_bytes=0
    cpu_top=$top weight_file=cpu.weight weight_property=CPUWeight
    own=$(sed -n 's/^0:://p' /proc/self/cgroup)
else
    top=/sys/fs/cgroup/memory limit=memory.limit_in_bytes swap_limit=memory.memsw.limit_in_bytes swap_bytes=$bytes
    cpu_top=/sys/fs/cgroup/cpu weight_file=cpu.shares weight_property=CPUShares
    own=$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)
fi
# An engine that runs in a container sees only a part of the hierarchy.
while [ ! -d "$top$own" ]; do
    case $own in
    /*/*) own=/${own#/*/} ;;
    *) echo "cannot find the control groups of containers in $top" && exit 1 ;;
    esac
done
# crun adds this level below a container's scope.
own=${own%/container}
above=${own%/*}
weight=
[ ! -e "$cpu_top$own/$weight_file" ] || read -r weight <"$cpu_top$own/$weight_file"

case $own in
*.scope)
    # The name of a slice begins with that of the slice above it.
    outer=${above##*/}
    driver=systemd parent=${outer:+${outer%.slice}-}$name.slice
    group=$top$above/$parent
    export SYSTEMD_IGNORE_CHROOT=1
    ;;
*) driver=cgroupfs parent=$above/$name group=$top$above/$name ;;
esac

case $action-$driver in
create-systemd)
    systemctl start "$parent"
    # systemd would overwrite a limit that it has not set itself.
    systemctl set-property --runtime "$parent" "MemoryMax=$bytes" MemorySwapMax=0 ${weight:+"$weight_property=$weight"}
    ;;
create-cgroupfs)
    mkdir -p "$group"
    [ ! -e "$group/memory.use_hierarchy" ] || echo 1 >"$group/memory.use_hierarchy"
    if [ -n "$weight" ]; then
        mkdir -p "$cpu_top$parent"
        echo "$weight" >"$cpu_top$parent/$weight_file"
    fi
    ;;
remove-systemd)
    systemctl stop "$parent"
    rm -rf "/run/systemd/system.control/$parent.d"
    ;;
esac

if [ "$action" = create ]; then
    # This fails unless the group is where the containers will be, and has the controller.
    echo "$bytes" >"$group/$limit"
    [ ! -e "$group/$swap_limit" ] || echo "$swap_bytes" >"$group/$swap_limit"
    echo "parent $parent"
else
    # In version 1, the engine has created the group in every hierarchy.
    for folder in "$group" /sys/fs/cgroup/*"${group#"$top"}"; do
        # Podman keeps its monitors in the group, and they outlive their containers.
        while [ -d "$folder/conmon" ] && read -r process <"$folder/conmon/cgroup.procs"; do
            echo "$process" >"${folder%/*}/conmon/cgroup.procs" || [ ! -e "/proc/$process" ]
        done
        [ ! -d "$folder" ] || find "$folder" -depth -type d -exec rmdir {} +
    done
fi
