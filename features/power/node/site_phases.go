package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/features/power/node/wakeonlan"
	"github.com/tripod-cluster/tripod/features/power/sitepower"
)

// This file does the work of a node in each phase of `controld poweroff`: it stops pods, and powers the host off.

const (
	// siteStateFile is outside of /run/noded, which systemd removes when noded restarts.
	siteStateFile = "/run/noded-poweroff.json"
	// finalStatusTime limits the report that the node is shutting down.
	finalStatusTime = 2 * time.Second
	commandTimeout  = 30 * time.Second
	// exitTimeout limits the stop of noded, which can take more than 30 seconds while no API server answers.
	exitTimeout = 3 * time.Second
)

// podStopper is the part of nodeagent.Agent that a site power-off uses.
type podStopper interface {
	StopPods(ctx context.Context, within time.Duration, selected func(*corev1.Pod) bool) error
	Close(ctx context.Context, within time.Duration)
	Open()
}

// newSiteSequence returns this node's part in `controld poweroff`.
func newSiteSequence(agent podStopper, log *slog.Logger) *sitepower.Sequence {
	phases := &sitePhases{agent: agent}
	return sitepower.NewSequence(sitepower.Config{
		StateFile: siteStateFile, Boot: sitepower.CurrentBoot(), Log: log,
		RunPhase: phases.run, Resume: phases.resume,
		OnShutdown: func() {
			time.AfterFunc(exitTimeout, func() {
				log.Info("exiting without waiting for the remaining components, because the site is powering off")
				os.Exit(0)
			})
		},
	})
}

type sitePhases struct {
	agent podStopper
	// begun is the number of phases whose pods the agent has begun to stop.
	begun atomic.Int32
}

func (s *sitePhases) resume(context.Context) {
	s.begun.Store(0)
	s.agent.Open()
}

// stopPods first makes up for the phases that expired after a restart of noded, before the agent knew its pods.
func (s *sitePhases) stopPods(ctx context.Context, current sitepower.Phase) (err error) {
	end, _ := ctx.Deadline()
	last := min(current, sitepower.Storage)
	for phase := min(current, sitepower.Phase(s.begun.Load())); phase <= last && ctx.Err() == nil; phase++ {
		within := sitepower.GracePeriod(time.Until(end) / time.Duration(last-phase+1))
		err = errors.Join(err, s.agent.StopPods(ctx, within, func(pod *corev1.Pod) bool {
			s.begun.Store(int32(phase) + 1)
			return sitepower.PhaseOf(pod) == phase
		}))
	}
	return err
}

func (s *sitePhases) run(ctx context.Context, phase sitepower.Phase, host sitepower.Host) error {
	switch {
	case phase < sitepower.Nodes:
		return s.stopPods(ctx, phase)
	case phase == sitepower.Nodes:
		s.reportShutdown(ctx)
		err := prepareWakeOnLAN(host.WakeOnLAN)
		if host.IsPeer {
			return err
		}
		return errors.Join(err, startPoweroffTarget(ctx))
	case phase == sitepower.Peers && host.IsPeer:
		return startPoweroffTarget(ctx)
	}
	return nil
}

// reportShutdown makes the node NotReady and flushes the pods' statuses. It does not wait for a stuck unmount.
func (s *sitePhases) reportShutdown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, finalStatusTime)
	go func() {
		defer cancel()
		s.agent.Close(ctx, time.Second)
	}()
	<-ctx.Done()
}

func prepareWakeOnLAN(address string) error {
	if address == "" {
		return nil
	}
	mac, err := net.ParseMAC(address)
	if err != nil {
		return fmt.Errorf("enable Wake-on-LAN: %w", err)
	}
	return wakeonlan.Enable(mac)
}

// startPoweroffTarget bypasses logind, because the pods have had their time, and inhibitor locks must not extend the
// deadline. It also works if the phase has run out of time.
func startPoweroffTarget(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), commandTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "systemctl", "start", "--no-block", "--job-mode=replace-irreversibly", "poweroff.target").CombinedOutput()
	if err != nil {
		return fmt.Errorf("start poweroff.target: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}
