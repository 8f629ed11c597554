#!/bin/bash
# Holds one pull-mode backup job of a domain open until its input ends, and then ends the job.
# It is a process of its own, so that no failure of the runner leaves a job open or a guest frozen.
#
# Usage: backup-job.sh URI UUID DIRECTORY DOMAIN_DIRECTORY [SECONDS FREEZE COMMANDS DISK:BYTES...]
# With four arguments it only ends what an earlier one has left. It runs $NODE $CANCEL_BACKUP.
# Prints `unfrozen WHY`, the job's XML, `open`, and `closed intact|late|full|lost`.
uri=$1 uuid=$2 directory=$3 home=$4 seconds_max=$5 freezes=$6 commands=$7
trap '' PIPE HUP INT

# QEMU fails a guest's write, or pauses the guest, if the old data does not fit the scratch file.
# So a job ends when half of the free space is gone, and space is reserved for the moments that
# this takes.
reserve_max=$((256 << 20)) free_min=$((512 << 20)) floor=0
freeze_seconds_max=10

lv() { virsh --connect "$uri" "$@" 9>&- </dev/null; }
ask_agent() { timeout "$1" virsh --connect "$uri" "$2" "$uuid" 2>&1 9>&- </dev/null; }
now() { read -r now _ </proc/uptime; now=${now%.*}; }
free_bytes() { echo $(($(stat -f -c '%a * %S' "$home" 2>/dev/null || echo 0))); }
is_short() { local free; free=$(free_bytes); ((free < free_min || free < floor)); }

# Returns 0 for our job, 1 for none or another's, and 2 while libvirt does not answer.
find_job() {
  case $(lv backup-dumpxml "$uuid" 2>&1) in
    *novacron.sock*) return 0 ;;
    *domainbackup* | *'no domain backup job'* | *'failed to get domain'*) return 1 ;;
  esac
  [ -e "$home" ] && return 2
  return 1
}

# `domjobabort` would end any job. No other can begin between it and the check, while ours is open.
# It returns before the job has ended, and a second one could then hit a migration that was waiting.
end_job() {
  local again=0
  while :; do
    find_job
    case $? in
      0) verdict=${verdict:-intact}
         now; ((now < again)) && { sleep 0.02; continue; }
         said=$(lv "domjobabort $uuid; domjobinfo $uuid" 2>&1)
         [[ $said =~ type:\ +None ]] && break
         [[ $said == *error:* ]] && sleep 0.5 || again=$((now + 10)) ;;
      1) break ;;
      *) verdict=${verdict:-lost}; sleep 0.5 ;;
    esac
  done
  rm -f "$home"/novacron.*
}

# While libvirtd is down, the scratch files go on growing, and only QEMU itself can stop that.
cancel_when_short() {
  while sleep 0.3 && kill -0 $$; do
    is_short && "$NODE" "$CANCEL_BACKUP" "$home/monitor.sock" && return
  done
}

thaw() {
  [ -e "$directory/frozen" ] || return 0
  said=$(ask_agent 30 domfsthaw) || [ ! -e "$home" ] || return 1
  rm -f "$directory/frozen"
}

# libvirt repeats the agent's error as it is. With a line break, a guest could print our verdict.
report_refusal() {
  local why=${said:0:2000}
  why=${why##*error: }
  echo "unfrozen ${why//[[:cntrl:]]/ }"
}

# Another tool's freeze makes ours fail, and is then not ours to end.
freeze() {
  thaw || { echo 'unfrozen an earlier freeze has not ended'; return; }
  : >"$directory/frozen"
  said=$(ask_agent $freeze_seconds_max domfsfreeze)
  case $?:$said in
    0:*'Froze 0 '*) echo 'unfrozen the guest has no file system that can be frozen' ;;
    0:*) { sleep $freeze_seconds_max; thaw; } 9>&- >/dev/null 2>&1 & timer=$!; return ;;
    124:*) echo 'unfrozen the guest agent did not answer in time' ;;
    *'not connected'* | *disabled* | *'not allowed'* | *'not configured'* | *'not running'*)
      report_refusal; rm -f "$directory/frozen" ;;
    *) report_refusal ;;
  esac
  thaw
}

reserve_for() { echo $(($1 + (4 << 20) < reserve_max ? $1 + (4 << 20) : reserve_max)); }

has_room() {
  local needed=$((2 * free_min))
  for disk in "$@"; do ((needed += $(reserve_for "${disk#*:}"))); done
  (($(free_bytes) >= needed))
}

# If libvirt formats these files, a query of the domain's disks at that moment can crash QEMU.
# The size is read last, because a file of the wrong size fails the job and can crash libvirtd.
# QEMU's user owns the directory and could plant a link, so each file is new and used by handle.
make_scratch() (
  set -C; umask 077
  for disk in "$@"; do
    exec 8>"$home/novacron.${disk%:*}" && [ -f /dev/fd/8 ] && [ -O /dev/fd/8 ] &&
      [ ! -s /dev/fd/8 ] && chown --reference="$home" /dev/fd/8 &&
      [[ $(lv domblkinfo "$uuid" "${disk%:*}") =~ Capacity:\ +([0-9]+) ]] &&
      qemu-img create -q -f qcow2 /dev/fd/8 "${BASH_REMATCH[1]}" || exit 1
  done
)

# This creates no file and changes no content, so a link that QEMU's user has planted is harmless.
# Some file systems cannot reserve space.
reserve_scratch() {
  for disk in "$@"; do
    said=$(fallocate -n -l "$(reserve_for "${disk#*:}")" "$home/novacron.${disk%:*}" 2>&1) ||
      [[ $said != *'No space'* ]] || return 1
  done
}

hold_job() {
  now; local until=$((now + seconds_max))
  floor=$(($(free_bytes) / 2))
  echo open
  while read -r -t 0.1; (($? > 128)); do
    is_short && { verdict=full; return; }
    thaw
    now; ((now <= until)) || { verdict=late; return; }
  done
}

begin_job() {
  if ! has_room "$@"; then
    [ -e "$home" ] && verdict=full || echo 'error: domain is not running' >&2
    return 1
  fi
  [ "$freezes" = yes ] && freeze
  job=$(make_scratch "$@" && lv --quiet "$commands")
  if [ -n "$timer" ]; then
    kill "$timer" 2>/dev/null
    thaw && [[ $said =~ Thawed\ [1-9] ]] || echo 'unfrozen the guest did not stay frozen'
  fi
  echo "$job"
  [[ $job == *novacron.sock* ]] || return 1
  reserve_scratch "$@" || { verdict=full; return 1; }
}

exec 9>"$directory/job.lock" || exit 1
flock --wait 30 9 || { echo 'error: an earlier backup job has not ended yet' >&2; exit 1; }
if (($# > 4)); then
  shift 7
  rm -f "$home"/novacron.*
  begin_job "$@" && hold_job
fi
cancel_when_short 9>&- >/dev/null 2>&1 </dev/null & canceller=$!
end_job
kill $canceller 2>/dev/null
wait $canceller && verdict=full
if [ "$verdict" = full ] && [[ $(lv domstate "$uuid" --reason) == *'I/O error'* ]]; then
  lv resume "$uuid" >/dev/null
fi
echo "closed ${verdict:-lost}"
for _ in 1 2 3; do thaw && break; sleep 2; done
exit 0
