package timesync

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/timeapi"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const reconcileTimeout = 2 * time.Minute

var includesConfigFile = regexp.MustCompile(`(?m)^\s*(confdir|include)\s.*/etc/chrony/conf\.d`)

// Reconcile chooses the host's mode, configures chrony for it, and records the result for Warnings. It returns an error
// only if it cannot record a result.
func (h Host) Reconcile(ctx context.Context, s *timeapi.Settings, log *slog.Logger) error {
	if err := validateSettings(s); err != nil {
		return err
	}
	lock, err := h.lock()
	if err != nil {
		return err
	}
	defer lock.Close()
	if s.Server == nil && h.controldIsInCharge() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	before := h.readStatus()
	next := before
	if boot := strings.TrimSpace(h.read(bootIDFile)); boot != before.Boot {
		next = status{Format: statusFormat, Mode: before.Mode, Applied: before.Applied, PeersAnswered: before.PeersAnswered, RefusedConfig: before.RefusedConfig, Boot: boot}
	}
	next.Owner = ownerOf(s)
	if err := h.advance(ctx, s, &next); err != nil {
		next.setProblem(health.TimeSetupFailed, "chrony cannot be configured: "+err.Error(), h.uptime())
		log.Warn("cannot configure chrony; retrying", "err", err)
	}
	if next.Mode != before.Mode {
		log.Info("chose this host's time source", "source", next.Mode)
	}
	content, err := json.Marshal(next)
	if err != nil {
		return err
	}
	return h.write(statusFile, string(content), 0o644)
}

// advance observes the host, applies the resulting mode, and updates st.
func (h Host) advance(ctx context.Context, s *timeapi.Settings, st *status) error {
	o, err := h.observe(ctx)
	if err != nil {
		return err
	}
	now := h.uptime()
	if h.exists(sourcesFile) { // The last run may have been interrupted before it recorded the mode.
		st.Mode = FollowsPeers
	}
	if o.ownRefused = st.RefusedConfig != "" && st.RefusedConfig == h.operatorConfigHash() && now-st.RefusedAt < refusalPeriod; !o.ownRefused {
		st.RefusedConfig = ""
	}
	if st.SourceLostAt = cmp.Or(st.SourceLostAt, now); o.ownSourceWorks(st.Mode) || !o.chronyInstalled {
		st.SourceLostAt = 0
	}
	previous := st.Mode
	st.Mode = chooseMode(o, previous, now-st.SourceLostAt)
	if previous != FollowsPeers && st.Mode == FollowsPeers && o.ownSourceHasSamples() {
		o.ownRefused, st.RefusedConfig, st.RefusedAt = true, h.operatorConfigHash(), now
	}
	switch {
	case st.Mode == Disabled || !o.chronyInstalled:
		err = h.apply(ctx, s, Disabled, o, st)
	case includesConfigFile.MatchString(h.read("/etc/chrony/chrony.conf")):
		err = h.apply(ctx, s, st.Mode, o, st)
	case st.Mode == FollowsPeers:
		err = errors.New("/etc/chrony/chrony.conf lacks the line `confdir /etc/chrony/conf.d`")
	}
	if err == nil {
		st.PeersAnswered = st.Mode == FollowsPeers && (st.PeersAnswered || anyReachable(o.peerSources))
		code, problem := diagnose(o, st.Mode, s.Server != nil, st.PeersAnswered)
		st.setProblem(code, problem, now)
	}
	return err
}

// apply writes chrony's files, and makes a running chronyd use them.
func (h Host) apply(ctx context.Context, s *timeapi.Settings, mode Mode, o observation, st *status) error {
	localOptions := ""
	if mode == FollowsPeers && s.Server != nil {
		if delays, err := h.chronyDelaysOrphanMode(ctx); err != nil {
			return err
		} else if delays {
			localOptions = noOrphanDelay
		}
	}
	files, hash := serviceFiles(s, mode, h.hasAccessRules(), localOptions), ""
	if files[configFile] != "" {
		hash = fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, files))) // fmt sorts the keys of a map.
	}
	sourcesChanged, err := h.syncFiles(sourceFiles(s, mode))
	if err != nil {
		return err
	}
	changed, err := h.syncFiles(files)
	if err != nil {
		return err
	}
	if changed || hash != st.Applied {
		if err := h.restartChrony(ctx); err != nil {
			return err
		}
		st.Applied = hash
		return nil
	}
	if mode != FollowsPeers || !o.chronyRunning {
		return nil
	}
	if s.Server != nil && (len(s.Peers) == 0 || slices.ContainsFunc(o.peerSources, func(s source) bool { return s.agrees })) {
		if _, err := h.run(ctx, "chronyc", confirmCommand+localOptions); err != nil {
			return err
		}
	}
	return h.reloadSources(ctx, s, o, sourcesChanged)
}

// reloadSources removes the unreachable peers from chronyd and adds them again, because chronyd waits up to days before
// it repeats a failed NTS key exchange.
func (h Host) reloadSources(ctx context.Context, s *timeapi.Settings, o observation, changed bool) error {
	reachable := *s
	reachable.Peers = slices.DeleteFunc(slices.Clone(s.Peers), func(peer netip.Addr) bool {
		return !slices.ContainsFunc(o.peerSources, func(s source) bool { return s.reachable && s.name == peer.String() })
	})
	if !changed && len(reachable.Peers) == len(s.Peers) {
		return nil
	}
	load := func(s *timeapi.Settings) error {
		if err := h.write(sourcesFile, sourceFiles(s, FollowsPeers)[sourcesFile], 0o644); err != nil {
			return err
		}
		_, err := h.run(ctx, "chronyc", "reload", "sources")
		return err
	}
	removeErr := load(&reachable)
	addErr := load(s) // The file must list all peers again, even after a failure.
	return cmp.Or(removeErr, addErr)
}

// restartChrony does not start a chrony that the operator has stopped. If chrony fails with Tripod's configuration, it
// is started without it.
func (h Host) restartChrony(ctx context.Context) error {
	if !h.exists(chronyProgram) {
		return nil
	}
	if h.exists(keyFile) { // chronyd reads the key after it has dropped root.
		if _, err := h.run(ctx, "chgrp", "_chrony", h.root+keyFile); err != nil {
			return err
		}
	}
	if _, err := h.run(ctx, "systemctl", "daemon-reload"); err != nil {
		return err
	}
	if active, err := h.isActive(ctx, chronyUnit); !active {
		return err
	}
	_, err := h.run(ctx, "systemctl", "try-restart", chronyUnit)
	if err != nil && ctx.Err() == nil && os.Remove(h.root+configFile) == nil {
		_, _ = h.run(ctx, "systemctl", "restart", chronyUnit) // The first error has the cause.
	}
	return err
}

// Reset removes everything that Reconcile has written for daemon, which must have stopped. chrony stays installed.
func (h Host) Reset(ctx context.Context, daemon string) error {
	if h.readStatus().Owner != daemon {
		return nil
	}
	lock, err := h.lock()
	if err != nil {
		return err
	}
	defer lock.Close()
	st := h.readStatus()
	if err := h.apply(ctx, &timeapi.Settings{}, Disabled, observation{}, &st); err != nil {
		return fmt.Errorf("remove the peers from chrony's configuration: %w", err)
	}
	_ = os.Remove(h.root + filepath.Dir(dropInFile)) // It stays if it has other drop-ins.
	return errors.Join(os.RemoveAll(h.root+configDir), os.RemoveAll(h.root+stateDir))
}

// controldIsInCharge reports whether this host is a peer whose release configures chrony.
func (h Host) controldIsInCharge() bool {
	return h.exists("/lib/systemd/system/controld-time.service") && (h.exists("/var/lib/controld/peer.json") || h.exists("/etc/controld/admin.kubeconfig"))
}

// lock excludes the other daemon until the file is closed. Only root can open it, so no other user can block a reset.
func (h Host) lock() (*os.File, error) {
	file, err := os.OpenFile(h.root+"/run/tripod-time.lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// syncFiles writes the files that differ, and removes those without content. The reverse order writes configFile last.
func (h Host) syncFiles(files map[string]string) (changed bool, err error) {
	for _, path := range slices.Backward(slices.Sorted(maps.Keys(files))) {
		switch content := files[path]; {
		case content == h.read(path):
			continue
		case content == "":
			err = os.Remove(h.root + path)
		case path == keyFile:
			err = h.write(path, content, 0o640)
		default:
			err = h.write(path, content, 0o644)
		}
		if changed = true; err != nil {
			break
		}
	}
	return changed, err
}

// write creates a missing directory so that chronyd and controld can read it, whatever the umask is.
func (h Host) write(path, content string, mode os.FileMode) error {
	if dir := filepath.Dir(path); !h.exists(dir) {
		if err := os.MkdirAll(h.root+dir, 0o755); err != nil {
			return err
		}
		if err := os.Chmod(h.root+dir, 0o755); err != nil {
			return err
		}
	}
	return atomicfile.Write(h.root+path, strings.NewReader(content), mode)
}
