package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/raftfsm"
)

func checkRequest(request replacement.Request) error {
	for _, name := range []string{request.Name, cmp.Or(request.NewName, request.Name)} {
		if len(validation.IsDNS1123Subdomain(name)) > 0 {
			return fmt.Errorf("%q is not a valid host name: use lower-case letters, digits, hyphens and dots", name)
		}
	}
	for i, device := range request.Disks {
		if !path.IsAbs(device) || slices.Contains(request.Disks[:i], device) {
			return fmt.Errorf("--disk %q: name each disk once, by its absolute path", device)
		}
	}
	return nil
}

// takeInventory lists what a lost host held. isOff is the result of isKnownToBeOff.
func (m *Manager) takeInventory(ctx context.Context, request replacement.Request, previous record) (r record, isOff bool, _ error) {
	c, err := m.cluster()
	if err != nil {
		return r, false, err
	}
	nodes, err := c.client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return r, false, err
	}
	members := m.members()
	member, node := findHost(request.Name, members, nodes.Items)
	if err := m.checkLost(ctx, request.Name, member, node); err != nil {
		return r, false, err
	}
	r.Name, r.NewName, r.Started = request.Name, cmp.Or(request.NewName, request.Name), time.Now()
	if previous.Progress.Cancelled { // It may have removed the peer and the Node.
		r.Peer, r.Node = previous.Peer, previous.Node
	}
	if member != nil {
		r.Peer = &replacement.Peer{ID: member.ID.String()}
		if err := m.RemovePeer(hostapi.ServingDryRun(ctx), r.Peer.ID); err != nil {
			return r, false, err
		}
		m.noteBackupDirectory(&r, member.Name)
	}
	if node != nil {
		r.Node = describeNode(node)
	}
	if err := m.addNodeContents(ctx, c, &r, request.Disks); err != nil {
		return r, false, err
	}
	if r.Peer == nil && r.Node == nil {
		return r, false, fmt.Errorf("%w: the cluster has no peer, Node or volume of %s: see `controld status`", errNotLost, r.Name)
	}
	if err := checkNewName(r.Replacement, members, nodes.Items); err != nil {
		return r, false, err
	}
	r.Packages = m.packagesFor(r.Replacement)
	r.Progress.Remaining = map[replacement.Part][]replacement.Step{}
	for _, part := range replacement.Parts {
		r.Progress.Remaining[part] = []replacement.Step{{State: operation.Running, Text: "starting with the " + string(part)}}
	}
	return r, node != nil && isKnownToBeOff(node), nil
}

// members includes the peers that are expected after a restore or a recovery.
func (m *Manager) members() []raftfsm.Member {
	return slices.Concat(m.Raft.Members(), m.Raft.Expected())
}

// findHost returns the peer and the Node of a host. Either may be nil, or have another name.
func findHost(name string, members []raftfsm.Member, nodes []corev1.Node) (member *raftfsm.Member, node *corev1.Node) {
	node = find(nodes, func(n corev1.Node) bool { return n.Name == name })
	member = find(members, func(m raftfsm.Member) bool {
		return m.Name == name || node != nil && node.Labels[kubenode.PeerLabel] == m.ID.String()
	})
	if node == nil && member != nil {
		node = find(nodes, func(n corev1.Node) bool { return n.Labels[kubenode.PeerLabel] == member.ID.String() })
	}
	return member, node
}

// find returns a pointer to the first matching element, or nil.
func find[T any](all []T, match func(T) bool) *T {
	if i := slices.IndexFunc(all, match); i >= 0 {
		return &all[i]
	}
	return nil
}

// checkNewName accepts the name of a spare node that has already joined.
func checkNewName(r replacement.Replacement, members []raftfsm.Member, nodes []corev1.Node) error {
	if r.Peer != nil && slices.ContainsFunc(members, func(m raftfsm.Member) bool { return m.Name == r.NewName && m.ID.String() != r.Peer.ID }) {
		return fmt.Errorf("%s is already a peer: name another host with --with", r.NewName)
	}
	if node := find(nodes, func(n corev1.Node) bool { return n.Name == r.NewName }); node != nil && r.Node != nil && node.UID != r.Node.UID && !kubenode.IsReady(node) {
		return fmt.Errorf("node %s exists and is not ready: name another host with --with", r.NewName)
	}
	return nil
}

// addNodeContents adds the volumes and Ceph's daemons, which outlast a deleted Node.
func (m *Manager) addNodeContents(ctx context.Context, c cluster, r *record, devices []string) error {
	node := cmp.Or(r.Node, &replacement.Node{Name: r.Name})
	if err := c.addVolumes(ctx, r, node.Name); err != nil {
		return err
	}
	if m.Ceph.RunsDaemons(node.Name) {
		layout, err := m.Ceph.Layout(ctx)
		if err != nil {
			return fmt.Errorf("%s had daemons of Ceph, which cannot be listed: %w: see `controld storage`", r.Name, err)
		}
		if r.Ceph, err = describeCeph(layout, node.Name, r.NewName); err != nil {
			return err
		}
	}
	if err := chooseDisks(&r.Ceph, devices); err != nil {
		return err
	}
	if r.Node == nil && len(r.Volumes)+len(r.Ceph.OSDs) == 0 && !r.Ceph.Monitor {
		return nil
	}
	r.Node = node
	m.findBackups(ctx, &r.Replacement)
	return m.noteMachine(ctx, r)
}

// describeCeph returns the daemons of a node, and proposes new disks at the paths of the old ones.
func describeCeph(layout ceph.Layout, node, newName string) (c replacement.Ceph, _ error) {
	host, newHost := cephapi.HostOf(node), cephapi.HostOf(newName)
	if slices.Contains(layout.Quorum, host) {
		return c, notLostError(node, "its monitor is in Ceph's quorum")
	}
	c.Monitor = slices.Contains(layout.Monitors, host)
	if c.Monitor && newHost != host && slices.Contains(layout.Monitors, newHost) {
		return c, fmt.Errorf("%s already has a monitor of Ceph: name another host with --with", newName)
	}
	for _, osd := range layout.OSDs {
		if osd.Host != host {
			continue
		}
		if osd.Up {
			return c, notLostError(node, fmt.Sprintf("Ceph counts its OSD %d as up", osd.ID))
		}
		c.OSDs = append(c.OSDs, replacement.OSD{ID: osd.ID, UUID: osd.UUID, Device: osd.Device, MemoryBytes: osd.Memory})
		if osd.Device != "" {
			c.NewDisks = append(c.NewDisks, replacement.Disk{Device: osd.Device, MemoryBytes: osd.Memory, UUID: string(uuid.NewUUID()), Replaces: osd.UUID})
		}
	}
	return c, nil
}

// chooseDisks replaces the new disks with those that the operator has named, if any. A disk that stays keeps its UUID.
func chooseDisks(c *replacement.Ceph, devices []string) error {
	if len(devices) == 0 {
		return nil
	}
	if len(c.OSDs) == 0 {
		return errors.New("the lost host had no OSD: leave out --disk, and use `controld storage disk add` later")
	}
	var chosen []replacement.Disk
	for i, device := range devices {
		disk := replacement.Disk{Device: device, MemoryBytes: c.OSDs[min(i, len(c.OSDs)-1)].MemoryBytes, UUID: string(uuid.NewUUID())}
		if earlier := find(c.NewDisks, func(d replacement.Disk) bool { return d.Device == device }); earlier != nil {
			disk.UUID, disk.MemoryBytes = earlier.UUID, earlier.MemoryBytes
		}
		chosen = append(chosen, disk)
	}
	c.NewDisks = chosen
	return nil
}

// amend applies a repeated request to an unfinished replacement. It takes other disks, and backups that have become readable.
func (m *Manager) amend(ctx context.Context, r *record, request replacement.Request) (changed bool, _ error) {
	if r.Progress.Cancelled {
		return false, nil
	}
	if request.NewName != "" && request.NewName != r.NewName {
		return false, fmt.Errorf("%s is being replaced by %s: to choose another host, first run `controld node replace %[1]s --cancel`", r.Name, r.NewName)
	}
	disks := r.Ceph.NewDisks
	if err := chooseDisks(&r.Ceph, request.Disks); err != nil {
		return false, err
	}
	changed = !reflect.DeepEqual(disks, r.Ceph.NewDisks)
	if changed && r.Progress.Remaining[replacement.CephPart] == nil {
		return false, errors.New("the OSDs are already replaced: use `controld storage disk add`")
	}
	return m.findBackups(ctx, &r.Replacement) || changed, nil
}

func (m *Manager) packagesFor(r replacement.Replacement) (packages []string) {
	if r.Peer != nil {
		packages = append(packages, "controld", "tripod-kubectl")
	}
	if r.Node != nil {
		packages = append(packages, "noded")
	}
	if m.Ceph.IsConnected() {
		packages = append(packages, "ceph-common", "ceph-fuse")
	}
	return packages
}

func (m *Manager) noteBackupDirectory(r *record, peerName string) {
	config, _ := m.CurrentConfig()
	dir := config.BackupDirectory
	if dir.Peer != peerName {
		return
	}
	next := "mount its disk at that path on the new host"
	if r.NewName != peerName {
		next += ", set backupDirectory.peer to " + r.NewName
	}
	r.Notes = append(r.Notes, fmt.Sprintf("The backups were in %s on this host, so none is made or restored now. To get them back, %s, run `chown -R controld: %[1]s`, and repeat this command.", dir.Path, next))
}

func (m *Manager) noteMachine(ctx context.Context, r *record) error {
	client, err := m.API.Dynamic()
	if err != nil {
		return err
	}
	found, err := machine.Client{Dynamic: client}.Get(ctx, r.Node.Name)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read Machine %s: %w", r.Node.Name, err)
	}
	next := "Give it the new host's settings with `kubectl edit machine " + r.Node.Name + "`."
	if r.NewName != r.Node.Name {
		next = "Delete it, and create one for " + r.NewName + "."
	}
	r.Notes = append(r.Notes, fmt.Sprintf("The Machine %s (%s) describes the old hardware. %s", r.Node.Name, cmp.Or(found.Spec.Method(), "no power control"), next))
	return nil
}

// The keys with these prefixes describe the old hardware or its state. The new node gets its own.
var (
	ownLabelPrefixes = []string{
		"kubernetes.io/", "beta.kubernetes.io/", "feature.node.kubernetes.io/", corev1.LabelNamespaceNodeRestriction + "/tripod-",
		"disks.tripod.dev/", cephapi.ClientLabel, "tripod.dev/pool-problem",
	}
	ownTaintPrefixes = []string{"node.kubernetes.io/", "node.cloudprovider.kubernetes.io/", "tripod.dev/", "autoscaling.tripod.dev/"}
)

// describeNode keeps the labels and taints that an operator has set.
func describeNode(node *corev1.Node) *replacement.Node {
	hasPrefix := func(key string, prefixes []string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
	}
	described := &replacement.Node{Name: node.Name, UID: node.UID, Labels: map[string]string{}}
	for key, value := range node.Labels {
		if !hasPrefix(key, ownLabelPrefixes) {
			described.Labels[key] = value
		}
	}
	if _, isManaged := node.Labels[corev1.LabelNamespaceNodeRestriction+"/tripod-managed-role"]; isManaged {
		delete(described.Labels, "node-role.kubernetes.io/control-plane")
	}
	for _, taint := range node.Spec.Taints {
		if !hasPrefix(taint.Key, ownTaintPrefixes) {
			described.Taints = append(described.Taints, corev1.Taint{Key: taint.Key, Value: taint.Value, Effect: taint.Effect})
		}
	}
	return described
}
