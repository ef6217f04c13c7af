package network

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
)

// switchMarker is a file that exists in the CNI configuration directory while the node switches between the built-in
// network and another CNI, so that the switch continues after a noded restart. The runtime ignores files with this
// extension.
const switchMarker = "10-tripod.switching"

// cniSwitch is the state of a switch between the built-in network and another CNI. The two allocate addresses
// independently, so no sandbox is created while a sandbox of the previous network could have the same address.
//
// When the node switches to a cluster network add-on, the old sandboxes are recreated once the add-on is ready. Any
// other configuration may be a stray file, so the operator is asked to remove it or to drain the node.
//
// When the node switches back to the built-in network, nothing is restarted, because a configuration file may be
// missing only for a moment. Sandboxes that are compatible with the built-in network keep their addresses, and the
// operator is asked to delete the other pods.
type cniSwitch struct {
	outdated atomic.Pointer[[]string] // IDs of the sandboxes to recreate
	// leftovers is true while sandboxes of a network without a configuration exist. Only the sync goroutine uses it.
	leftovers bool
}

func (n *Network) hasFile(name string) bool {
	_, err := os.Stat(filepath.Join(n.cfg.CNIConfDir, name))
	return err == nil
}

func (n *Network) beginSwitch() error {
	if err := os.WriteFile(filepath.Join(n.cfg.CNIConfDir, switchMarker), nil, 0o600); err != nil {
		return fmt.Errorf("record the change of CNI: %w", err)
	}
	return nil
}

func removeIfExists(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// AdmitSandbox returns an error if no sandbox may be created on the pod network now. It reads the host's current state,
// because the runtime uses a new CNI configuration immediately. It is safe for concurrent use.
func (n *Network) AdmitSandbox() error {
	foreign, _, err := foreignConfig(n.cfg.CNIConfDir)
	switch {
	case err != nil:
		return err
	case foreign != "" && (n.hasFile(switchMarker) || n.hasFile(cniFile)):
		if old, _ := n.splitByNetwork(foreign); len(old) > 0 {
			return fmt.Errorf("the node is switching to the CNI configuration %s, and pods still have addresses of the built-in network (%s): see `noded status` on the node", foreign, podNames(old))
		}
	case foreign == "" && n.hasFile(switchMarker):
		if old := n.strandedSandboxes(); len(old) > 0 {
			return errors.New(strandedAdvice(old))
		}
	}
	return nil
}

// SandboxOutdated reports whether a sandbox must be recreated because the node has switched to another CNI. Any
// goroutine may call it.
func (n *Network) SandboxOutdated(id string) bool {
	ids := n.change.outdated.Load()
	return ids != nil && slices.Contains(*ids, id)
}

func (n *Network) setOutdated(list []sandbox) {
	var ids []string
	for _, s := range list {
		ids = append(ids, s.ContainerID)
	}
	if was := n.change.outdated.Swap(&ids); len(ids) > 0 && (was == nil || !slices.Equal(*was, ids)) {
		n.log.Info("recreating pod sandboxes on the new CNI", "pods", podNames(list))
		n.cfg.OnOutdatedSandboxes()
	}
}

// switchToForeignCNI hands the pod network over to another CNI. The Service routes and the DNS address are kept.
func (n *Network) switchToForeignCNI(ctx context.Context, ups uplinks, foreign string) (hints []string, err error) {
	if n.hasFile(cniFile) {
		if err := n.beginSwitch(); err != nil {
			return nil, err
		}
		n.log.Info("built-in pod network disabled in favour of another CNI", "for", foreign)
		err = removeIfExists(filepath.Join(n.cfg.CNIConfDir, cniFile))
	}
	if foreign == "" {
		err = errors.Join(err, fmt.Errorf("pod network: network.mode is none and %s holds no CNI configuration: install a network, or set network.mode to auto", n.cfg.CNIConfDir))
	}
	old, others := n.splitByNetwork(foreign)
	ready := foreign != "" && (len(others) > 0 || diagnoseCNI(n.cfg.CNIConfDir, foreign, n.plugins.searched()) == "")
	if ready && len(others) == 0 && len(old) > 0 && n.hasFile(switchMarker) && awaitsFelix(n.cfg.CNIConfDir, foreign) {
		ready = false
		hints = append(hints, fmt.Sprintf("the switch to %s waits until Calico's Felix has started and written %s: check the calico-node pod on this node", foreign, calicoMTUFile))
	}
	refusal := whyNoRestart(n.cfg.CNIConfDir, foreign)
	var outdated []sandbox
	switch {
	case !n.hasFile(switchMarker):
		if len(old) > 0 { // an earlier release switched the CNI without recreating these sandboxes
			hints = append(hints, fmt.Sprintf("pods still have addresses of the built-in network, which %s may assign again: delete them (%s)", foreign, podNames(old)))
		}
		n.setOther(foreign)
	case len(old) > 0 && refusal != "":
		hints = append(hints, fmt.Sprintf("new pods wait because of the CNI configuration %s, and noded does not restart the running ones on it: %s. "+
			"To keep the built-in network, remove that file. To switch, run `kubectl drain --ignore-daemonsets %s`, delete the pods that remain (now: %s), and uncordon the node",
			filepath.Join(n.cfg.CNIConfDir, foreign), refusal, n.cfg.NodeName, podNames(old)))
		return hints, errors.Join(err, n.serveRunningPods(ctx, ups, true))
	case !ready && (foreign != "" || len(old) > 0):
		// The tunnel must go: Flannel cannot start while its VXLAN port and ID are taken, and Calico would detect the
		// tunnel's address as the node's.
		return hints, errors.Join(err, removeLink(tunnelName), n.serveRunningPods(ctx, ups, false))
	case len(old) > 0:
		outdated = old
		hints = append(hints, fmt.Sprintf("the node is switching to %s: new pods wait until these have been restarted on it: %s", foreign, podNames(old)))
	default:
		// Remove the bridge only at this point. After the switch, a bridge with this name belongs to the other CNI.
		err = errors.Join(err, removeIdleBridge(), removeIfExists(filepath.Join(n.cfg.CNIConfDir, switchMarker)))
		n.setOther(foreign)
	}
	n.setOutdated(outdated)
	return hints, errors.Join(err, n.apply(ctx, plan{}))
}

// serveRunningPods keeps the routes and masquerading of the built-in network while a switch waits. Without the tunnel,
// only the direct routes stay.
func (n *Network) serveRunningPods(ctx context.Context, ups uplinks, tunnel bool) error {
	n.setOutdated(nil)
	if !n.cfg.Nodes.Informer().HasSynced() {
		return nil
	}
	self, others, unknown := n.nodes()
	switch {
	case unknown != nil:
		return n.apply(ctx, plan{})
	case tunnel:
		return n.apply(ctx, n.planOnHost(self, ups, others))
	}
	p, _ := makePlan(self, ups, others, VXLANNever, n.cfg.MTU) // the problems are the nodes that need the tunnel
	if n.cfg.VXLAN == VXLANAlways {                            // the operator has ruled out direct routes
		p.routes, p.direct = nil, nil
	}
	return n.apply(ctx, p)
}

// adoptSandboxes reserves the addresses of compatible sandboxes that another CNI left, and returns a hint about the
// others. It must run before the built-in configuration is written.
func (n *Network) adoptSandboxes(p plan) (hints []string, err error) {
	n.setOutdated(nil)
	bridge := indexes{}.of(cniBridge)
	for _, s := range n.strandedSandboxes() {
		a := s.attachment()
		outside := func(ip netip.Addr) bool { return !prefixIn(familyOf(ip), p.blocks).Contains(ip) }
		if a.link != nil && a.link.Attrs().MasterIndex == bridge && !slices.ContainsFunc(a.ips, outside) {
			err = errors.Join(err, n.reserve(s))
		}
	}
	old := n.strandedSandboxes()
	if len(old) == 0 {
		return nil, errors.Join(err, removeIfExists(filepath.Join(n.cfg.CNIConfDir, switchMarker)))
	}
	if !n.hasFile(cniFile) {
		err = errors.Join(err, n.beginSwitch())
	}
	return []string{strandedAdvice(old)}, err
}

func strandedAdvice(old []sandbox) string {
	return fmt.Sprintf("pods still have addresses of the network %s, whose CNI configuration is gone, and the built-in network cannot serve them: "+
		"restore that configuration, or delete these pods and those of the other nodes with `kubectl delete pod`: %s", old[0].NetworkName, podNames(old))
}

// splitByNetwork returns the running sandboxes that have addresses of the built-in network, and the others.
func (n *Network) splitByNetwork(foreign string) (builtIn, others []sandbox) {
	conf, _ := readConfig(filepath.Join(n.cfg.CNIConfDir, foreign)) // an unreadable one has no name, and diagnoseCNI reports it
	for _, s := range n.runningSandboxes() {
		if s.NetworkName == cniName || s.NetworkName != conf.Name && n.leased(s) {
			builtIn = append(builtIn, s)
		} else {
			others = append(others, s)
		}
	}
	return builtIn, others
}

// strandedSandboxes returns the running sandboxes that belong to no configured network and have no lease of the built-in one.
func (n *Network) strandedSandboxes() []sandbox {
	running, names := n.runningSandboxes(), append(n.networkNames(), cniName)
	served := map[string]bool{} // with Multus, a sandbox has a result for each delegate too
	for _, s := range running {
		served[s.ContainerID] = served[s.ContainerID] || slices.Contains(names, s.NetworkName) || n.leased(s)
	}
	return slices.DeleteFunc(running, func(s sandbox) bool { return served[s.ContainerID] })
}

// networkNames lists the networks that have a configuration.
func (n *Network) networkNames() (names []string) {
	entries, _ := os.ReadDir(n.cfg.CNIConfDir) // foreignConfig reports the error
	for _, e := range entries {
		if conf, err := readConfig(filepath.Join(n.cfg.CNIConfDir, e.Name())); err == nil && isConfig(e.Name()) {
			names = append(names, conf.Name)
		}
	}
	return names
}

func (n *Network) leasePath(ip netip.Addr) string {
	return filepath.Join(n.cfg.ipamDir, cniName, ip.String())
}

// lease is the content of host-local's file for an address of the sandbox.
func (s sandbox) lease() string { return s.ContainerID + "\r\neth0" }

// leased reports whether the built-in network holds an address for the sandbox.
func (n *Network) leased(s sandbox) bool {
	return slices.ContainsFunc(s.attachment().ips, func(ip netip.Addr) bool {
		b, _ := os.ReadFile(n.leasePath(ip))
		return string(b) == s.lease()
	})
}

// reserve writes host-local leases for the addresses of a sandbox, which are released when the sandbox is torn down. It
// skips an address that is already leased to a sandbox.
func (n *Network) reserve(s sandbox) error {
	for _, ip := range s.attachment().ips {
		path := n.leasePath(ip)
		if b, err := os.ReadFile(path); err == nil && string(b) != placeholderLease {
			continue
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(s.lease()), 0o600)); err != nil {
			return fmt.Errorf("reserve the address %s of a running pod: %w", ip, err)
		}
	}
	return nil
}

// cleanUpTerminatedSandboxes cleans up after sandboxes that terminated after their CNI configuration was removed. The
// runtime tore them down with the plugins of the current network, which leaves their host ports and leases in place.
func (n *Network) cleanUpTerminatedSandboxes(ctx context.Context) {
	names := n.networkNames()
	n.change.leftovers = false
	for _, s := range n.sandboxes(podUIDArg) {
		if slices.Contains(names, s.NetworkName) {
			continue
		}
		a := s.attachment()
		if _, err := os.Stat(a.namespace); a.link != nil || err == nil {
			n.change.leftovers = true
			continue
		}
		var err error
		if len(s.CapabilityArgs.PortMappings) > 0 {
			err = n.portmap(ctx, "DEL", s)
		}
		for _, ip := range a.ips {
			if b, _ := os.ReadFile(n.leasePath(ip)); string(b) == s.lease() {
				err = errors.Join(err, removeIfExists(n.leasePath(ip)))
			}
		}
		if err == nil {
			err = removeIfExists(s.file)
		}
		if err != nil {
			n.log.Warn("cannot clean up after a pod of the previous CNI; retrying", "sandbox", s.ContainerID, "err", err)
		}
	}
}

// cniFingerprint returns a string that changes when a CNI configuration or plugin is added or removed, and when a
// switch can make progress.
func (n *Network) cniFingerprint(ctx context.Context) string {
	var b strings.Builder
	if n.cfg.RuntimeInfo != nil && !n.plugins.answered { // retry until the runtime has reported its plugin directories
		_ = n.plugins.refresh(ctx, n.cfg.RuntimeInfo) // the next sync logs the error
	}
	fmt.Fprintln(&b, n.plugins.searched())
	for _, dir := range append([]string{n.cfg.CNIConfDir}, n.cfg.CNIBinDirs...) {
		entries, _ := os.ReadDir(dir) // a missing directory counts as empty
		for _, e := range entries {
			if info, err := e.Info(); err == nil {
				fmt.Fprintln(&b, e.Name(), info.Size(), info.Mode())
			}
		}
	}
	if foreign, _, _ := foreignConfig(n.cfg.CNIConfDir); foreign != "" {
		fmt.Fprintln(&b, diagnoseCNI(n.cfg.CNIConfDir, foreign, n.plugins.searched()), awaitsFelix(n.cfg.CNIConfDir, foreign))
	}
	if n.change.leftovers || n.hasFile(switchMarker) {
		for _, s := range n.sandboxes(podUIDArg) {
			a := s.attachment()
			_, err := os.Stat(a.namespace)
			fmt.Fprintln(&b, s.ContainerID, a.link != nil, err == nil)
		}
	}
	return b.String()
}

// podNames lists the pods of some sandboxes for a message.
func podNames(list []sandbox) string {
	const maxNames = 5
	var names []string
	for _, s := range list {
		names = append(names, s.arg("K8S_POD_NAMESPACE")+"/"+s.arg("K8S_POD_NAME"))
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}
