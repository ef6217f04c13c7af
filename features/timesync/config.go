package timesync

import (
	"fmt"
	"net/netip"

	"github.com/tripod-cluster/tripod/api/timeapi"
)

// Debian's AppArmor profile lets chronyd read its files only in /etc/chrony. The prerm scripts also name these paths.
const (
	configFile    = "/etc/chrony/conf.d/tripod.conf"
	configDir     = "/etc/chrony/tripod"
	caFile        = configDir + "/ca.crt"
	certFile      = configDir + "/server.crt"
	keyFile       = configDir + "/server.key"
	sourcesFile   = configDir + "/peers.sources"
	startupFile   = configDir + "/startup.conf"
	bootCheckFile = configDir + "/check-boot-clock"
	dropInFile    = "/etc/systemd/system/chrony.service.d/tripod.conf"
	stateDir      = "/var/lib/tripod-time"
	statusFile    = stateDir + "/status.json"
	optOutFile    = "/etc/tripod/time-sync.disabled"
	bootIDFile    = "/proc/sys/kernel/random/boot_id"
)

// certificateSet separates the time CAs from the system's CAs, which are in set 0.
const certificateSet = "6443"

const (
	header      = "# Written by Tripod, which overwrites changes. To turn that off, create " + optOutFile + ".\n"
	trustConfig = "ntstrustedcerts " + certificateSet + " " + caFile + "\n"

	serverConfig = `ntsservercert ` + certFile + `
ntsserverkey ` + keyFile + "\n"

	clientConfig = trustConfig + `sourcedir ` + configDir + `
# Slewing also changes the rate of the monotonic clock, which times leases.
maxslewrate 1000
maxdrift 500
`

	// The strata of orphanConfig and confirmCommand are the highest that leave the nodes a valid one. chrony treats every
	// source at or above its own local stratum as an orphan, and would otherwise ignore a peer that follows a site's server
	// with the default local stratum of 10.
	orphanConfig = `# Without a better source, the peer with the lowest reference ID is the reference.
local stratum 14 orphan distance 0`
	// confirmCommand gives a peer whose clock agrees with another peer's a better stratum until chronyd restarts. A peer that
	// starts with a wrong clock therefore follows the running peers, and they ignore it. With the distance 0, a peer
	// always advertises that stratum, so it can replace the reference at once.
	confirmCommand = "local stratum 13 orphan distance 0"
	// noOrphanDelay follows both from chrony 4.7, where an orphan otherwise serves no time for 300 s (chrony.conf(5)).
	noOrphanDelay = " waitunsynced 0"

	bootCheckScript = `# This runs before chronyd starts. The argument is controld or noded.
status=` + statusFile + `
[ -e $status ] && ! grep -qFf ` + bootIDFile + ` $status || exit 0
now=$(date +%s) recorded=$(stat -c %Y $status) built=$(stat -c %Y "/usr/bin/$1")
# A clock from before this release was built has lost its battery. Any later time may be an operator's correction.
if [ "$now" -lt "$built" ] && [ "$now" -lt "$recorded" ]; then date -s "@$recorded"; fi
if [ "$1" = controld ] && { [ "$now" -lt "$recorded" ] || [ "$now" -gt $((recorded + 30 * 86400)) ]; }; then
	echo "this peer's clock may be wrong; waiting 30 s so that another peer can serve the time first"
	sleep 30
fi
`

	// clientDropIn is a format string whose argument is the daemon in charge.
	clientDropIn = `[Service]
ExecStartPre=-+/bin/sh ` + bootCheckFile + ` %s
# The peers may agree only after the first updates. chrony.conf would override this setting in conf.d.
ExecStartPost=-+/usr/bin/chronyc makestep 1 -1
`

	peerDropIn = `# A peer takes the time from the running peers before it may become their reference.
ExecStartPre=-!/usr/sbin/chronyd $DAEMON_OPTS -q -t 6 -f ` + startupFile + `

[Unit]
Wants=network-online.target time-sync.target
After=network-online.target
Before=time-sync.target
`
)

// serviceFiles returns the files that chrony reads only when it starts, by path. An empty file must not exist.
func serviceFiles(s *timeapi.Settings, mode Mode, hasAccessRules bool, localOptions string) map[string]string {
	files := map[string]string{configFile: "", caFile: "", certFile: "", keyFile: "", dropInFile: "", bootCheckFile: ""}
	config := ""
	if s.Server != nil && mode != Disabled {
		if config = serverConfig; !hasAccessRules {
			for _, network := range s.Clients {
				config += "allow " + network.String() + "\n"
			}
		}
		files[certFile], files[keyFile] = encodePEM("CERTIFICATE", s.Server.Certificate), encodePEM("PRIVATE KEY", s.Server.Key)
	}
	if mode == FollowsPeers {
		config += clientConfig
		files[caFile], files[dropInFile] = encodePEM("CERTIFICATE", s.CAs...), header+fmt.Sprintf(clientDropIn, ownerOf(s))
		files[bootCheckFile] = header + bootCheckScript
		if s.Server != nil {
			config += orphanConfig + localOptions + "\n"
			files[dropInFile] += peerDropIn
		}
	}
	if config != "" {
		files[configFile] = header + config
	}
	return files
}

// sourceFiles returns the files that list the peers. They change without a restart, so that the time service keeps
// running while a peer joins.
func sourceFiles(s *timeapi.Settings, mode Mode) map[string]string {
	switch {
	case mode != FollowsPeers:
		return map[string]string{sourcesFile: "", startupFile: ""}
	case s.Server == nil:
		return map[string]string{sourcesFile: serverLines(s.Peers, "minpoll 4 maxpoll 6"), startupFile: ""}
	}
	return map[string]string{
		sourcesFile: serverLines(s.Peers, "minpoll 2 maxpoll 3"),
		startupFile: serverLines(s.Peers, "minpoll -1 maxpoll -1") + trustConfig + "cmdport 0\n",
	}
}

func serverLines(peers []netip.Addr, polling string) string {
	text := header
	for _, peer := range peers {
		text += fmt.Sprintf("server %s iburst %s nts certset %s\n", peer, polling, certificateSet)
	}
	return text
}
