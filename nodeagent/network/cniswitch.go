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
	"time"

	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// cniSwitchMarkerFile is a file that exists in the CNI configuration directory while the node switches between the built-in
// network and another CNI, so that the switch continues after a noded restart. The runtime ignores files with this
// extension.
const cniSwitchMarkerFile = "10-tripod.switching"

// cniSwitch is the state of a switch between the built-in network and another CNI. The two allocate addresses
// independently, so no sandbox is created while a sandbox of the previous network could have the same address.
//
// When the node switches to a cluster network add-on, the old sandboxes are recreated once the add-on is ready and the
// operator has approved it, because a restart of all pods ignores disruption budgets and fails run-once pods. Any
// other configuration may be a stray file, so the operator is asked to remove it or to drain the node.
//
// When the node switches back to the built-in network, nothing is restarted, because a configuration file may be
// missing only for a moment. Sandboxes that are compatible with the built-in network keep their addresses, and the
// operator is asked to delete the other pods.
type cniSwitch struct {
	sandboxesToRecreate atomic.Pointer[[]string] // IDs of the sandboxes to recreate
	// hasLeftoverSandboxes is true while sandboxes of a network without a configuration exist. Only the sync goroutine uses it.
	hasLeftoverSandboxes bool
}

func (n *Network) existsInConfDir(name string) bool {
	_, err := os.Stat(filepath.Join(n.cfg.CNIConfDir, name))
	return err == nil
}

func (n *Network) beginCNISwitch() error {
	if err := os.WriteFile(filepath.Join(n.cfg.CNIConfDir, cniSwitchMarkerFile), nil, 0o600); err != nil {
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
	foreign, _, err := findThirdPartyCNIConfig(n.cfg.CNIConfDir)
	switch {
	case err != nil:
		return err
	case foreign != "" && (n.existsInConfDir(cniSwitchMarkerFile) || n.existsInConfDir(cniFile)):
		if old, _ := n.splitSandboxesByNetwork(foreign); len(old) > 0 {
			return fmt.Errorf("the node is switching to the CNI configuration %s, and pods still have addresses of the built-in network (%s): see `noded status` on the node", foreign, podNames(old))
		}
	case foreign == "" && n.existsInConfDir(cniSwitchMarkerFile):
		if old := n.orphanedSandboxes(); len(old) > 0 {
			return errors.New(orphanedSandboxAdvice(old))
		}
	}
	return nil
}

// SandboxOutdated reports whether a sandbox must be recreated because the node has switched to another CNI or
// has another pod CIDR. Any goroutine may call it.
func (n *Network) SandboxOutdated(id string) bool {
	ids := n.change.sandboxesToRecreate.Load()
	return ids != nil && slices.Contains(*ids, id)
}

func (n *Network) setSandboxesToRecreate(list []sandbox) {
	var ids []string
	for _, s := range list {
		ids = append(ids, s.ContainerID)
	}
	if was := n.change.sandboxesToRecreate.Swap(&ids); len(ids) > 0 && (was == nil || !slices.Equal(*was, ids)) {
		n.log.Info("recreating pod sandboxes, because the node's CNI or pod CIDR has changed", "pods", podNames(list))
		n.cfg.OnOutdatedSandboxes()
	}
}

// switchToForeignCNI hands the pod network over to another CNI. The Service routes and the DNS address are kept.
func (n *Network) switchToForeignCNI(ctx context.Context, ups uplinks, foreign string) (hints []string, err error) {
	if n.existsInConfDir(cniFile) {
		if err := n.beginCNISwitch(); err != nil {
			return nil, err
		}
		n.log.Info("built-in pod network disabled in favour of another CNI", "for", foreign)
		err = removeIfExists(filepath.Join(n.cfg.CNIConfDir, cniFile))
	}
	if foreign == "" {
		err = errors.Join(err, fmt.Errorf("pod network: network.mode is none and %s holds no CNI configuration: install a network, or set network.mode to auto", n.cfg.CNIConfDir))
	}
	old, others := n.splitSandboxesByNetwork(foreign)
	ready := foreign != "" && (len(others) > 0 || diagnoseCNI(n.cfg.CNIConfDir, foreign, n.plugins.runtimeSearchDirs()) == "")
	if ready && len(others) == 0 && len(old) > 0 && n.existsInConfDir(cniSwitchMarkerFile) && isWaitingForCalicoFelix(n.cfg.CNIConfDir, foreign) {
		ready = false
		hints = append(hints, fmt.Sprintf("the switch to %s waits until Calico's Felix has started and written %s: check the calico-node pod on this node", foreign, calicoMTUFile))
	}
	refusal := podRestartBlockedReason(n.cfg.CNIConfDir, foreign)
	var outdated []sandbox
	switch {
	case !n.existsInConfDir(cniSwitchMarkerFile):
		if len(old) > 0 { // an earlier release switched the CNI without recreating these sandboxes
			hints = append(hints, fmt.Sprintf("pods still have addresses of the built-in network, which %s may assign again: delete them (%s)", foreign, podNames(old)))
		}
		n.setOther(foreign)
	case len(old) > 0 && refusal != "":
		hints = append(hints, fmt.Sprintf("new pods wait because of the CNI configuration %s, and noded does not restart the running ones on it: %s. "+
			"To keep the built-in network, remove that file. To switch, run `kubectl drain --ignore-daemonsets %s`, delete the pods that remain (now: %s), and uncordon the node",
			filepath.Join(n.cfg.CNIConfDir, foreign), refusal, n.cfg.NodeName, podNames(old)))
		return hints, errors.Join(err, n.keepRunningPodsConnected(ctx, ups, true))
	case foreign != "" && n.approvedCNI() != foreign && slices.ContainsFunc(old, n.restartNeedsApproval):
		if ready || isBlockedByTunnel(n.cfg.CNIConfDir, foreign) { // Otherwise another hint says why the CNI is not ready.
			hints = append(hints, fmt.Sprintf("new pods wait because of the CNI configuration %[1]s, while pods run on the built-in network (%[2]s). "+
				"To keep that network, uninstall the CNI and remove its file. To switch, run `kubectl drain --ignore-daemonsets %[3]s`, "+
				"then `kubectl annotate --overwrite node %[3]s %[4]s=%[5]s`, which restarts all remaining pods at once, and uncordon the node",
				filepath.Join(n.cfg.CNIConfDir, foreign), podNames(old), n.cfg.NodeName, kubenode.CNISwitchAnnotation, foreign))
		}
		return hints, errors.Join(err, n.keepRunningPodsConnected(ctx, ups, true))
	case !ready && (foreign != "" || len(old) > 0):
		// The tunnel must go: Flannel cannot start while its VXLAN port and ID are taken, and Calico would detect the
		// tunnel's address as the node's.
		return hints, errors.Join(err, removeLink(tunnelName), n.keepRunningPodsConnected(ctx, ups, false))
	case len(old) > 0:
		outdated = old
		hints = append(hints, fmt.Sprintf("the node is switching to %s: new pods wait until these have been restarted on it: %s", foreign, podNames(old)))
	default:
		// Remove the bridge only at this point. After the switch, a bridge with this name belongs to the other CNI.
		err = errors.Join(err, removeIdleBridge(), removeIfExists(filepath.Join(n.cfg.CNIConfDir, cniSwitchMarkerFile)))
		n.setOther(foreign)
	}
	n.setSandboxesToRecreate(outdated)
	return hints, errors.Join(err, n.applyPlan(ctx, plan{}))
}

// restartNeedsApproval reports whether a sandbox was running well before the switch began. Younger ones count as part of the
// installation: on a new cluster, pods such as calico-kube-controllers start before their CNI has written its configuration.
func (n *Network) restartNeedsApproval(s sandbox) bool {
	const installationTime = 10 * time.Minute
	marker, markerErr := os.Stat(filepath.Join(n.cfg.CNIConfDir, cniSwitchMarkerFile))
	result, err := os.Stat(s.cniCacheFile)
	return markerErr != nil || err != nil || marker.ModTime().Sub(result.ModTime()) > installationTime
}

// approvedCNI returns the name of the CNI configuration on which the operator allows pods to be restarted, or "".
func (n *Network) approvedCNI() string {
	self, err := n.cfg.Nodes.Lister().Get(n.cfg.NodeName)
	if err != nil {
		return ""
	}
	return self.Annotations[kubenode.CNISwitchAnnotation]
}

// isBlockedByTunnel reports whether a configuration is Flannel's, and the built-in network still has its VXLAN interface.
func isBlockedByTunnel(dir, file string) bool {
	conf, _ := readCNIConfig(filepath.Join(dir, file)) // diagnoseCNI reports the error.
	return conf.allPlugins()[0].Type == "flannel" && indexes{}.of(tunnelName) > 0
}

// keepRunningPodsConnected keeps the routes and masquerading of the built-in network while a switch waits. Without the tunnel,
// only the direct routes stay.
func (n *Network) keepRunningPodsConnected(ctx context.Context, ups uplinks, tunnel bool) error {
	n.setSandboxesToRecreate(nil)
	if !n.cfg.Nodes.Informer().HasSynced() {
		return nil
	}
	self, others, unknown := n.listCachedNodes(ctx)
	switch {
	case unknown != nil:
		return n.applyPlan(ctx, plan{})
	case tunnel:
		return n.applyPlan(ctx, n.planWithHostRoutes(self, ups, others))
	}
	p, _ := makePlan(self, ups, others, VXLANNever, n.cfg.MTU) // the problems are the nodes that need the tunnel
	if n.cfg.VXLAN == VXLANAlways {                            // the operator has ruled out direct routes
		p.routes, p.direct = nil, nil
	}
	return n.applyPlan(ctx, p)
}

// adoptSandboxes reserves the addresses of compatible sandboxes that another CNI left, and returns a hint about the
// others. It must run before the built-in configuration is written.
func (n *Network) adoptSandboxes(p plan) (hints []string, err error) {
	bridge := indexes{}.of(cniBridge)
	old := n.orphanedSandboxes()
	for _, s := range old {
		a := s.attachment()
		outside := func(ip netip.Addr) bool { return !firstPrefixOfFamily(familyOf(ip), p.blocks).Contains(ip) }
		if a.hostVeth != nil && a.hostVeth.Attrs().MasterIndex == bridge && !slices.ContainsFunc(a.ips, outside) {
			err = errors.Join(err, n.reserveSandboxIPs(s))
		}
	}
	if len(old) > 0 {
		old = n.orphanedSandboxes()
	}
	if len(old) == 0 {
		return nil, errors.Join(err, removeIfExists(filepath.Join(n.cfg.CNIConfDir, cniSwitchMarkerFile)))
	}
	if !n.existsInConfDir(cniFile) {
		err = errors.Join(err, n.beginCNISwitch())
	}
	return []string{orphanedSandboxAdvice(old)}, err
}

func orphanedSandboxAdvice(old []sandbox) string {
	return fmt.Sprintf("pods still have addresses of the network %s, whose CNI configuration is gone, and the built-in network cannot serve them: "+
		"restore that configuration, or delete these pods and those of the other nodes with `kubectl delete pod`: %s", old[0].NetworkName, podNames(old))
}

// splitSandboxesByNetwork returns the running sandboxes that have addresses of the built-in network, and the others.
func (n *Network) splitSandboxesByNetwork(foreign string) (builtIn, others []sandbox) {
	conf, _ := readCNIConfig(filepath.Join(n.cfg.CNIConfDir, foreign)) // an unreadable one has no name, and diagnoseCNI reports it
	for _, s := range n.runningSandboxes() {
		if s.NetworkName == cniName || s.NetworkName != conf.Name && n.hasIPLease(s) {
			builtIn = append(builtIn, s)
		} else {
			others = append(others, s)
		}
	}
	return builtIn, others
}

// orphanedSandboxes returns the running sandboxes that belong to no configured network and have no lease of the built-in one.
func (n *Network) orphanedSandboxes() []sandbox {
	running, names := n.runningSandboxes(), append(n.networkNames(), cniName)
	served := map[string]bool{} // with Multus, a sandbox has a result for each delegate too
	for _, s := range running {
		served[s.ContainerID] = served[s.ContainerID] || slices.Contains(names, s.NetworkName) || n.hasIPLease(s)
	}
	return slices.DeleteFunc(running, func(s sandbox) bool { return served[s.ContainerID] })
}

// networkNames lists the networks that have a configuration.
func (n *Network) networkNames() (names []string) {
	entries, _ := os.ReadDir(n.cfg.CNIConfDir) // findThirdPartyCNIConfig reports the error
	for _, e := range entries {
		if conf, err := readCNIConfig(filepath.Join(n.cfg.CNIConfDir, e.Name())); err == nil && isCNIConfigFile(e.Name()) {
			names = append(names, conf.Name)
		}
	}
	return names
}

func (n *Network) ipLeasePath(ip netip.Addr) string {
	return filepath.Join(n.cfg.ipamDir, cniName, ip.String())
}

// ipLeaseContent is the content of host-local's file for an address of the sandbox.
func (s sandbox) ipLeaseContent() string { return s.ContainerID + "\r\neth0" }

// hasIPLease reports whether the built-in network holds an address for the sandbox.
func (n *Network) hasIPLease(s sandbox) bool {
	return slices.ContainsFunc(s.attachment().ips, func(ip netip.Addr) bool {
		b, _ := os.ReadFile(n.ipLeasePath(ip))
		return string(b) == s.ipLeaseContent()
	})
}

// reserveSandboxIPs writes host-local leases for the addresses of a sandbox, which are released when the sandbox is torn down. It
// skips an address that is already leased to a sandbox.
func (n *Network) reserveSandboxIPs(s sandbox) error {
	for _, ip := range s.attachment().ips {
		path := n.ipLeasePath(ip)
		if b, err := os.ReadFile(path); err == nil && string(b) != placeholderLease {
			continue
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(s.ipLeaseContent()), 0o600)); err != nil {
			return fmt.Errorf("reserve the address %s of a running pod: %w", ip, err)
		}
	}
	return nil
}

// cleanUpTerminatedSandboxes cleans up after sandboxes that terminated after their CNI configuration was removed. The
// runtime tore them down with the plugins of the current network, which leaves their host ports and leases in place.
func (n *Network) cleanUpTerminatedSandboxes(ctx context.Context) {
	names := n.networkNames()
	n.change.hasLeftoverSandboxes = false
	for _, s := range n.readCachedSandboxes(podUIDArg) {
		if slices.Contains(names, s.NetworkName) {
			continue
		}
		a := s.attachment()
		if _, err := os.Stat(a.netnsPath); a.hostVeth != nil || err == nil {
			n.change.hasLeftoverSandboxes = true
			continue
		}
		var err error
		if len(s.CapabilityArgs.PortMappings) > 0 {
			err = n.runPortmapPlugin(ctx, "DEL", s)
		}
		for _, ip := range a.ips {
			if b, _ := os.ReadFile(n.ipLeasePath(ip)); string(b) == s.ipLeaseContent() {
				err = errors.Join(err, removeIfExists(n.ipLeasePath(ip)))
			}
		}
		if err == nil {
			err = removeIfExists(s.cniCacheFile)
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
	if n.cfg.RuntimeInfo != nil && !n.plugins.runtimeResponded { // retry until the runtime has reported its plugin directories
		_ = n.plugins.refresh(ctx, n.cfg.RuntimeInfo) // the next sync logs the error
	}
	fmt.Fprintln(&b, n.plugins.runtimeSearchDirs())
	for _, dir := range append([]string{n.cfg.CNIConfDir}, n.cfg.CNIBinDirs...) {
		entries, _ := os.ReadDir(dir) // a missing directory counts as empty
		for _, e := range entries {
			if info, err := e.Info(); err == nil {
				fmt.Fprintln(&b, e.Name(), info.Size(), info.Mode())
			}
		}
	}
	if foreign, _, _ := findThirdPartyCNIConfig(n.cfg.CNIConfDir); foreign != "" {
		fmt.Fprintln(&b, n.approvedCNI(), diagnoseCNI(n.cfg.CNIConfDir, foreign, n.plugins.runtimeSearchDirs()), isWaitingForCalicoFelix(n.cfg.CNIConfDir, foreign))
	}
	if n.change.hasLeftoverSandboxes || n.existsInConfDir(cniSwitchMarkerFile) {
		for _, s := range n.readCachedSandboxes(podUIDArg) {
			a := s.attachment()
			_, err := os.Stat(a.netnsPath)
			fmt.Fprintln(&b, s.ContainerID, a.hostVeth != nil, err == nil)
		}
	}
	return b.String()
}

// podNames lists the pods of some sandboxes for a message.
func podNames(list []sandbox) string {
	var names []string
	for _, s := range list {
		names = append(names, s.cniArg("K8S_POD_NAMESPACE")+"/"+s.cniArg("K8S_POD_NAME"))
	}
	return abbreviateNames(names)
}

// abbreviateNames sorts names in place and lists the first few.
func abbreviateNames(names []string) string {
	const maxNames = 5
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}
