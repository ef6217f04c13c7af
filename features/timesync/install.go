package timesync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// aptSources names the bundle or the supply. The host's other sources may be unreachable.
const aptSources = "/etc/apt/sources.list.d/tripod-supply.sources"

var (
	timesyncdServer = regexp.MustCompile(`(?m)^[ \t]*(Fallback)?NTP[ \t]*=[ \t]*\S`)
	aptRemoval      = regexp.MustCompile(`(?m)^(?:Remv|Purg) (\S+)`)
)

// InstallChrony installs chrony if daemon runs under systemd and the host has no time source, and reports whether it did.
// A failure is only printed, because the host works without chrony.
func (h Host) InstallChrony(ctx context.Context, daemon string, out io.Writer) bool {
	if h.exists(optOutFile) || h.exists(chronyProgram) || !h.exists("/run/systemd/system") || h.exists(containerMarker) {
		return false
	}
	if active, _ := h.isActive(ctx, daemon+".service"); !active { // The status reports a host without a time source.
		return false
	}
	if h.clockIsManaged() || h.runsTimeDaemon(otherTimeDaemons...) {
		fmt.Fprintln(out, "this host keeps its time source; if it will lose that source, run `apt-get install chrony` to follow the peers then")
		return false
	}
	// The command fails if systemd-timesyncd is not installed.
	if config, _ := h.run(ctx, "systemd-analyze", "cat-config", "systemd/timesyncd.conf"); timesyncdServer.MatchString(config) {
		fmt.Fprintln(out, "warning: the NTP server of systemd-timesyncd has not set the clock: repair it, or run `apt-get install chrony` to follow the peers")
		return false
	}
	fmt.Fprintln(out, "installing chrony, because this host has no time source")
	err := h.installPackage(ctx)
	if err != nil && ctx.Err() == nil {
		// The join may just have replaced the bundle with the supply as apt's source.
		_, _ = h.aptGet(ctx, "update") // One reachable peer is enough, and the next step reports what is missing.
		err = h.installPackage(ctx)
	}
	if err != nil {
		fmt.Fprintf(out, "warning: the clock does not follow the peers, because chrony cannot be installed: %v: correct that and run this command again, or give the host a time source\n", err)
	}
	return err == nil
}

func (h Host) installPackage(ctx context.Context) error {
	plan, err := h.aptGet(ctx, "--simulate", "install", "chrony")
	if err != nil {
		return err
	}
	if strings.Contains(plan, "Inst chrony (3.") {
		return errors.New("this distribution's chrony is too old for NTS")
	}
	for _, removal := range aptRemoval.FindAllStringSubmatch(plan, -1) {
		if removal[1] != "systemd-timesyncd" {
			return fmt.Errorf("installing it would remove %s", removal[1])
		}
	}
	_, err = h.aptGet(context.WithoutCancel(ctx), "install", "chrony") // dpkg must not be interrupted.
	return err
}

func (h Host) aptGet(ctx context.Context, args ...string) (string, error) {
	command := []string{"DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1", "apt-get", "-qq", "--no-install-recommends",
		"-o", "DPkg::Lock::Timeout=60", "-o", "Dpkg::Use-Pty=false", "-o", "Dpkg::Options::=--force-confold"}
	if h.exists(aptSources) {
		command = append(command, "-o", "Dir::Etc::SourceList="+aptSources, "-o", "Dir::Etc::SourceParts=-",
			"-o", "APT::Get::List-Cleanup=false", "-o", "APT::Default-Release=")
	}
	return h.run(ctx, "env", slices.Concat(command, args)...)
}
