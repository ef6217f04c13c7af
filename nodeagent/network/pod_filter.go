package network

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// podFilter holds the rules that must be in place before a container starts: the source address checks, and the rules
// that block unencrypted pod traffic. Neither depends on the API, so they also apply after a reboot without it.
type podFilter struct {
	mu         sync.Mutex
	ports      map[string]podAddresses // by the name of the bridge port
	current    bool                    // the last write succeeded, and covered all pods that were running
	supported  bool                    // ProbeSourceChecks has succeeded
	source     *filterTable
	bypass     []*filterTable
	encryption []*filterTable
}

func newPodFilter(owner *netrules.Owner) *podFilter {
	return &podFilter{ports: map[string]podAddresses{}, source: &filterTable{owner: owner, family: netrules.Bridge, name: sourceTable},
		bypass: ipFilterTables(owner, sourceTable), encryption: ipFilterTables(owner, encryptionTable)}
}

func (f *podFilter) tables() []*filterTable {
	return slices.Concat([]*filterTable{f.source}, f.bypass, f.encryption)
}

// lost reports whether another program has flushed the rules.
func (f *podFilter) lost() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.tables(), (*filterTable).lost)
}

// addPorts records the addresses of the sandboxes that are on the pod bridge, and reports whether any is new.
func (f *podFilter) addPorts(sandboxes []sandbox) (added bool) {
	bridge := indexes{}.of(cniBridge)
	for _, s := range sandboxes {
		a := s.attachment()
		if a.hostVeth == nil || a.hostVeth.Attrs().MasterIndex != bridge || len(a.mac) != 6 {
			continue
		}
		name := a.hostVeth.Attrs().Name
		added = added || !slices.Equal(f.ports[name].mac, a.mac)
		f.ports[name] = podAddresses{mac: a.mac, ips: a.ips}
	}
	return added
}

// FilterPod installs the rules that Config.CheckSources and Config.Encrypt require for a pod whose sandbox exists. The
// pod's containers must not start unless it succeeds. It is safe for concurrent use.
func (n *Network) FilterPod(ctx context.Context, pod types.UID) error {
	if !n.cfg.CheckSources && !n.cfg.Encrypt || n.Other() != "" {
		return nil
	}
	sandboxes := slices.DeleteFunc(n.readPodSandboxes(pod), func(s sandbox) bool {
		a := s.attachment()
		return a.hostVeth == nil || len(a.mac) != 6
	})
	if len(sandboxes) == 0 {
		return fmt.Errorf("cannot check the pod's source addresses: the runtime's CNI results in %s do not have its interface: delete the pod if this persists", n.cfg.resultsDir)
	}
	f := n.podFilter
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.current { // The first write replaces the previous process's table, so it must include the other pods.
		f.addPorts(n.readCachedSandboxes(podUIDArg))
	}
	if !f.addPorts(sandboxes) && f.current && !slices.ContainsFunc(f.tables(), (*filterTable).lost) {
		return nil
	}
	return n.writePodFilter(ctx, true)
}

// syncPodFilter writes the rules for all running pods, or removes them if they do not apply.
func (n *Network) syncPodFilter(ctx context.Context) error {
	f := n.podFilter
	f.mu.Lock()
	defer f.mu.Unlock()
	// A port keeps its rules as long as it exists, even if its CNI result becomes unreadable.
	maps.DeleteFunc(f.ports, func(name string, _ podAddresses) bool {
		_, err := netlink.LinkByName(name)
		return errors.As(err, &netlink.LinkNotFoundError{})
	})
	builtIn := n.Other() == ""
	if builtIn && n.cfg.CheckSources {
		f.addPorts(n.readCachedSandboxes(podUIDArg))
	}
	return n.writePodFilter(ctx, builtIn)
}

// writePodFilter writes the tables. The caller holds the filter's lock.
func (n *Network) writePodFilter(ctx context.Context, builtIn bool) error {
	f := n.podFilter
	var sources, bypass netrules.Content
	if builtIn && n.cfg.CheckSources {
		sources, bypass = sourceRules(f.ports), bridgeBypassRules(f.ports)
	}
	err := f.writeSourceTable(ctx, sources)
	for _, t := range f.bypass {
		err = errors.Join(err, t.apply(ctx, bypass))
	}
	for _, t := range f.encryption {
		var content netrules.Content
		if builtIn && n.cfg.Encrypt && n.has(t.family) {
			content = encryptionRules(firstPrefixOfFamily(t.family, n.cfg.ClusterCIDRs))
		}
		err = errors.Join(err, t.apply(ctx, content))
	}
	f.current = builtIn && err == nil
	return err
}

func (f *podFilter) writeSourceTable(ctx context.Context, content netrules.Content) error {
	err := f.source.apply(ctx, content)
	switch {
	case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.EAFNOSUPPORT), errors.Is(err, unix.ENOENT):
		// The kernel also rejects every operation that depends on the first, and each has a line in the error.
		cause, _, _ := strings.Cut(err.Error(), "\n")
		return fmt.Errorf("the source address checks of pods need nftables bridge support (CONFIG_NF_TABLES_BRIDGE): "+
			"install the distribution's standard kernel with its modules, and reboot (%s)", cause)
	case err != nil:
		return fmt.Errorf("set up the source address checks of pods: %w", err)
	}
	return nil
}

// ProbeSourceChecks returns an error if turning on Config.CheckSources would keep pods from starting. It writes the
// bridge table without any port, so that no packet is affected, and deletes it again. It is safe for concurrent use.
func (n *Network) ProbeSourceChecks(ctx context.Context) error {
	f := n.podFilter
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.supported || n.cfg.CheckSources || n.Other() != "" {
		return nil
	}
	err := errors.Join(f.writeSourceTable(ctx, sourceRules(nil)), f.source.apply(ctx, netrules.Content{}))
	f.supported = err == nil
	return err
}

// closeFilters closes the netlink sockets of the filter tables. The rules stay in the kernel.
func (n *Network) closeFilters() {
	n.podFilter.mu.Lock()
	defer n.podFilter.mu.Unlock()
	for _, t := range append(n.podFilter.tables(), n.vxlanFilter...) {
		t.close()
	}
}
