package timesync

import (
	"context"
	"fmt"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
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
		synchronized: func() bool { return preflight.Clock().Status == health.StatusOK },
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

// isActive returns an error if systemd did not answer, which says nothing about the unit.
func (h Host) isActive(ctx context.Context, unit string) (bool, error) {
	const notActive, noSuchUnit = 3, 4 // the exit codes of systemctl(1)
	_, err := h.run(ctx, "systemctl", "is-active", "--quiet", unit)
	if code := hosttool.Code(err); code == notActive || code == noSuchUnit || err != nil && !h.exists("/run/systemd/system") {
		return false, nil
	}
	return err == nil, err
}

func (h Host) observe(ctx context.Context) (o observation, err error) {
	o.optedOut, o.chronyInstalled = h.exists(optOutFile), h.exists(chronyProgram)
	if o.chronyInstalled {
		if o.chronyRunning, err = h.isActive(ctx, chronyUnit); err != nil {
			return o, err
		}
	}
	otherDaemon := h.runsTimeDaemon(otherTimeDaemons...)
	o.externalSource = otherDaemon || !o.chronyInstalled && h.clockIsManaged()
	o.externalUnsynchronized = otherDaemon && !h.synchronized()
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

// chronyDelaysOrphanMode reports whether chrony has version 4.7 or later.
func (h Host) chronyDelaysOrphanMode(ctx context.Context) (bool, error) {
	out, err := h.run(ctx, "chronyc", "-v")
	if err != nil {
		return false, err
	}
	var major, minor int
	_, version, _ := strings.Cut(out, " version ")
	_, _ = fmt.Sscanf(version, "%d.%d", &major, &minor) // An unknown version gets no option that could keep it from starting.
	return major > 4 || major == 4 && minor >= 7, nil
}

// parseSources parses the lines of `chronyc -c sources`, which begin with mode, state, name, stratum, poll, reach, age
// and offset.
func parseSources(report string) (sources []source) {
	for line := range strings.Lines(report) {
		if f := strings.Split(line, ","); len(f) > 7 && len(f[0]) == 1 {
			// A server that answers but has no time itself has the stratum 0, as does every reference clock.
			reachable := f[5] != "0" && (f[3] != "0" || f[0] == "#")
			reach, _ := strconv.ParseUint(f[5], 8, 8)   // It has a bit for each of the last eight polls.
			offset, err := strconv.ParseFloat(f[7], 64) // It is exactly 0 before the first sample.
			sources = append(sources, source{name: f[2], reachable: reachable, answers: bits.OnesCount64(reach), selected: f[1] == "*", agrees: reachable && err == nil && offset != 0 && math.Abs(offset) < 1})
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
