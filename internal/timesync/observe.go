package timesync

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/hosttool"
	"github.com/tripod-cluster/tripod/internal/preflight"
)

const (
	chronyProgram   = "/usr/sbin/chronyd"
	containerMarker = "/run/systemd/container"
	chronyUnit      = "chrony.service"
	// localReferenceID is the reference ID of a chronyd that serves its own clock.
	localReferenceID = "7F7F0101"
)

// otherTimeDaemons are the process names of NTP and PTP daemons other than chrony and systemd-timesyncd.
var otherTimeDaemons = []string{"ntpd", "openntpd", "ntp-daemon", "ptp4l", "phc2sys", "ptpd", "ptpd2", "sfptpd", "timemaster"}

// Host gives access to a host's time services. Use Local to get one.
type Host struct {
	root         string
	run          func(ctx context.Context, program string, args ...string) (string, error)
	uptime       func() time.Duration
	synchronized func() bool // according to the kernel
}

// Local returns the host on which this process runs.
func Local() Host {
	return Host{
		run: func(ctx context.Context, program string, args ...string) (string, error) {
			return hosttool.Tool{Name: program}.Run(ctx, args...)
		},
		uptime: func() time.Duration {
			var now unix.Timespec
			_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // Every supported kernel has this clock.
			return time.Duration(now.Nano())
		},
		synchronized: func() bool { return preflight.Clock().Status == preflight.OK },
	}
}

func (h Host) exists(path string) bool {
	_, err := os.Stat(h.root + path)
	return err == nil
}

// read returns the content of a file, or "" if it cannot be read.
func (h Host) read(path string) string {
	content, _ := os.ReadFile(h.root + path)
	return string(content)
}

func (h Host) isActive(ctx context.Context, unit string) bool {
	_, err := h.run(ctx, "systemctl", "is-active", "--quiet", unit)
	return err == nil
}

func (h Host) observe(ctx context.Context) (o observation, err error) {
	o.optedOut, o.chronyInstalled = h.exists(optOutFile), h.exists(chronyProgram)
	o.chronyRunning = o.chronyInstalled && h.isActive(ctx, chronyUnit)
	o.externalSource = h.runsTimeDaemon(otherTimeDaemons...) || !o.chronyInstalled && h.clockIsManaged()
	if o.optedOut || !o.chronyRunning {
		return o, nil
	}
	report, err := h.run(ctx, "chronyc", "-n", "-c", "-m", "tracking", "sources")
	o.localReference = strings.HasPrefix(report, localReferenceID+",")
	configured := h.read(sourcesFile)
	for _, s := range parseSources(report) {
		if strings.Contains(configured, "server "+s.name+" ") {
			o.peerSources = append(o.peerSources, s)
		} else {
			o.ownSources = append(o.ownSources, s)
		}
	}
	return o, err
}

// clockIsManaged reports whether a host without the chrony package gets its time from elsewhere, such as
// systemd-timesyncd, a chronyd in a pod, or the machine on which it is a container.
func (h Host) clockIsManaged() bool {
	return h.exists(containerMarker) || h.synchronized() || h.runsTimeDaemon("chronyd")
}

var accessRule = regexp.MustCompile(`(?m)^\s*(allow|deny)\b`)

// hasAccessRules reports whether the operator has chosen which clients chrony serves.
func (h Host) hasAccessRules() bool {
	files, _ := filepath.Glob(h.root + "/etc/chrony/conf.d/*.conf") // The pattern is valid.
	return slices.ContainsFunc(append(files, "/etc/chrony/chrony.conf"), func(path string) bool {
		path = strings.TrimPrefix(path, h.root)
		return path != configFile && accessRule.MatchString(h.read(path))
	})
}

// parseSources parses the lines of `chronyc -c sources`, which begin with mode, state, name, stratum, poll, reach, age
// and offset.
func parseSources(report string) (sources []source) {
	for line := range strings.Lines(report) {
		if f := strings.Split(line, ","); len(f) > 7 && len(f[0]) == 1 {
			// A server that answers but has no time itself has the stratum 0, as does every reference clock.
			reachable := f[5] != "0" && (f[3] != "0" || f[0] == "#")
			offset, err := strconv.ParseFloat(f[7], 64) // It is exactly 0 before the first sample.
			sources = append(sources, source{name: f[2], reachable: reachable, selected: f[1] == "*", agrees: reachable && err == nil && offset != 0 && math.Abs(offset) < 1})
		}
	}
	return sources
}

// runsTimeDaemon reports whether a process with one of the names can set the clock. Any pod can choose such a name.
func (h Host) runsTimeDaemon(names ...string) bool {
	processes, _ := filepath.Glob(h.root + "/proc/[0-9]*") // The pattern is valid.
	for _, dir := range processes {
		dir = strings.TrimPrefix(dir, h.root)
		if !slices.Contains(names, strings.TrimSpace(h.read(dir+"/comm"))) || h.read(dir+"/uid_map") != h.read("/proc/self/uid_map") {
			continue
		}
		_, mask, _ := strings.Cut(h.read(dir+"/status"), "CapPrm:\t")
		mask, _, _ = strings.Cut(mask, "\n")
		if capabilities, err := strconv.ParseUint(mask, 16, 64); err == nil && capabilities&(1<<unix.CAP_SYS_TIME) != 0 {
			return true
		}
	}
	return false
}
