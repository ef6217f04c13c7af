package hostdiagnostics

import (
	"regexp"
	"slices"
	"strings"
)

// journalDirectory starts the names of the files that hold journals.
const journalDirectory = "journal/"

// source describes one file. The command of a journal must print the newest entry first.
type source struct {
	name string
	// command is split at spaces, and runs without a shell.
	command string
	// optional is set if a host need not have the program.
	optional bool
	// reportsHealth is set if a nonzero exit code is part of the result.
	reportsHealth bool
	// allowedLines, if set, selects the lines to keep.
	allowedLines *regexp.Regexp
}

func (s source) isJournal() bool { return strings.HasPrefix(s.name, journalDirectory) }

// Journals are limited by size and not by time, because the host's clock may be wrong.
const journalctl = "journalctl --quiet --no-pager --no-hostname --utc --output=short-iso-precise --reverse "

// containerdSettings leaves out registry credentials, headers and the environment of plugins.
var containerdSettings = regexp.MustCompile(`^\s*(?:\[[^=]*\]\s*$|(?:version|root|state|imports|disabled_plugins|level|snapshotter|` +
	`sandbox|sandbox_image|default_runtime_name|runtime_type|BinaryName|SystemdCgroup|bin_dirs?|conf_dir|config_path|enable_cdi) = )`)

// The daemons' config commands print only the keys that they know, without comments. No such key holds a secret.
var sources = []source{
	{name: "controld/status.txt", command: "controld status", optional: true, reportsHealth: true},
	{name: "controld/status.json", command: "controld status -o json", optional: true, reportsHealth: true},
	{name: "controld/config.yaml", command: "controld config", optional: true},
	{name: "noded/status.txt", command: "noded status", optional: true, reportsHealth: true},
	{name: "noded/status.json", command: "noded status -o json", optional: true, reportsHealth: true},
	{name: "noded/config.yaml", command: "noded config", optional: true},

	{name: journalDirectory + "controld.log", command: journalctl + "-u controld -u controld-upkeep -u controld-kubeconfig -u controld-time -u controld-poweroff -u controld-readdress"},
	{name: journalDirectory + "noded.log", command: journalctl + "-u noded -u noded-upkeep -u noded-fencing -u noded-standby"},
	{name: journalDirectory + "containerd.log", command: journalctl + "-u containerd"},
	{name: journalDirectory + "kernel.log", command: journalctl + "_TRANSPORT=kernel"},
	{name: journalDirectory + "network-and-time.log", command: journalctl + "-u networking -u systemd-networkd -u chrony -u systemd-timesyncd"},

	{name: "network/addresses.txt", command: "ip -details -statistics address"},
	{name: "network/routes.txt", command: "ip route show table all"},
	{name: "network/rules-ipv4.txt", command: "ip -4 rule"},
	{name: "network/rules-ipv6.txt", command: "ip -6 rule"},
	{name: "network/neighbours.txt", command: "ip neighbour"},
	{name: "network/listeners.txt", command: "ss -lntup"},
	{name: "network/resolv.conf", command: "cat /etc/resolv.conf", allowedLines: regexp.MustCompile(`^(?:nameserver|search|domain|options)\s`)},
	{name: "network/nftables.txt", command: "nft list ruleset", optional: true},
	{name: "network/iptables.txt", command: "iptables-save -c", optional: true},
	{name: "network/ip6tables.txt", command: "ip6tables-save -c", optional: true},
	{name: "network/iptables-legacy.txt", command: "iptables-legacy-save -c", optional: true},
	{name: "network/ip6tables-legacy.txt", command: "ip6tables-legacy-save -c", optional: true},
	{name: "network/ipsets.txt", command: "ipset save", optional: true},
	{name: "network/ipvs.txt", command: "find /proc/net/ -maxdepth 1 -name ip_vs -exec cat {} +"},

	{name: "system/containerd.toml", command: "containerd config dump", optional: true, allowedLines: containerdSettings},
	{name: "system/kernel.txt", command: "grep -rs . /proc/version /etc/os-release /proc/uptime /proc/loadavg /proc/pressure /proc/meminfo", reportsHealth: true},
	{name: "system/sysctls.txt", command: `sysctl --all --pattern ip_forward$|all\.(forwarding|rp_filter)|bridge-nf-call|conntrack_(max|count)|gc_thresh|inotify|file-nr|pid_max`, optional: true},
	{name: "system/filesystems.txt", command: "df --local --human-readable --exclude-type=tmpfs --output=target,fstype,size,avail,pcent,ipcent"},
	{name: "system/packages.txt", command: "dpkg-query --show"},
	// Processes and units are listed without their arguments and descriptions, which can hold secrets.
	{name: "system/processes.txt", command: "ps -e --sort=-rss -o pid,ppid,user,stat,pcpu,rss,etime,comm", optional: true},
	{name: "system/services.txt", command: "systemctl show --property=Id,ActiveState,SubState,Result,NRestarts,StateChangeTimestamp *.service"},
	{name: "system/chrony.txt", command: "chronyc -n -m tracking sources", optional: true, reportsHealth: true},
	{name: "system/clock.txt", command: "date --iso-8601=seconds"},
}

// credentialFiles are the patterns of the files in which a host has credentials that the cluster's store lacks.
var credentialFiles = []string{
	"/etc/apt/auth.conf", "/etc/apt/auth.conf.d/*", "/etc/apt/apt.conf.d/*", "/etc/environment", "/etc/iscsi/iscsid.conf",
	"/etc/containerd/*.toml", "/etc/containerd/conf.d/*.toml", "/etc/containerd/certs.d/*/hosts.toml",
	"/etc/controld/*", "/etc/noded/*", "/etc/systemd/system/*.service.d/*.conf",
	"/proc/cmdline", "/var/lib/kubelet/config.json",
}

func (s source) filter(output string) string {
	if s.allowedLines == nil {
		return output
	}
	lines := slices.Collect(strings.Lines(output))
	return strings.Join(slices.DeleteFunc(lines, func(line string) bool { return !s.allowedLines.MatchString(line) }), "")
}
