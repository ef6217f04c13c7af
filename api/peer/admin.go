package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Status is what `controld status -o json` prints, and what the admin socket
// answers to GET /v1/status.
type Status struct {
	Name    string  `json:"name"`
	ID      string  `json:"id"`
	Address string  `json:"address"`
	Version string  `json:"version"`
	Cluster Cluster `json:"cluster"`
	// ClusterID is of the present one: a restore and a recovery begin another. Snapshots
	// have it in their names.
	ClusterID string `json:"clusterID,omitempty"`
	// Ready: this peer serves both APIs and sees a leader.
	Ready bool `json:"ready"`
	// Waiting says what a peer that is not ready waits for.
	Waiting string `json:"waiting,omitempty"`
	// Starting is set while a peer that has not served yet is expected to do so without help. It reports no other problem.
	Starting bool   `json:"starting,omitempty"`
	Leader   string `json:"leader,omitempty"` // name of the leader, empty where none is known
	Term     uint64 `json:"term"`
	// Revision is the store revision that this peer has applied.
	Revision int64        `json:"revision"`
	Peers    []PeerStatus `json:"peers"`
	Nodes    []NodeStatus `json:"nodes"`
	// NodesError says why the nodes could not be listed.
	NodesError string `json:"nodesError,omitempty"`
	// Duties is what the leader runs; empty on the others.
	Duties []DutyStatus `json:"duties,omitempty"`
	// Problems are faults of this host's network, and those that the other peers report of themselves.
	Problems []string `json:"problems,omitempty"`
	// Health lists all warnings, including those that other fields describe. It is nil in the answer of an earlier
	// release, so read it with HealthWarnings.
	Health []health.Warning `json:"health"`
	// HostLoss is added by `controld status`, and is not part of the admin socket's answer.
	HostLoss *HostLossStatus `json:"hostLoss,omitempty"`
	// CertificatesExpire is when the first certificate of this peer ends; they are
	// renewed when a third of their life is left.
	CertificatesExpire time.Time `json:"certificatesExpire"`
	// Authorities are the certificate authorities, and who can restore them.
	Authorities AuthoritiesStatus `json:"authorities"`
	// Backup describes the backup sets. It is nil if no destination is configured.
	Backup *sitebackup.Status `json:"backup,omitempty"`
	// Snapshots is how those are that this peer takes, a place each.
	Snapshots []snapshotapi.PlaceStatus `json:"snapshots,omitempty"`
	// Space is how much of its limit the store takes.
	Space *SpaceStatus `json:"space,omitempty"`
	// Supply is what this peer has of it.
	Supply *SupplyStatus `json:"supply,omitempty"`
	// Encryption is what this peer encrypts in the store; nil for nothing.
	Encryption *EncryptionStatus `json:"encryption,omitempty"`
	// Security is the cluster's security settings. It is nil while this peer is not ready.
	Security *SecurityStatus `json:"security,omitempty"`
	// Operations lists the operations that are planned or have not finished.
	Operations []Operation `json:"operations,omitempty"`
	// Rivals are other living clusters of this one's origin; StepsBack: this one does not
	// serve, for one of them.
	Rivals    []ConflictingCluster `json:"rivals,omitempty"`
	StepsBack bool                 `json:"stepsBack,omitempty"`
	// Alone: this host holds a snapshot for a drill, and acts on nothing outside.
	Alone bool `json:"alone,omitempty"`
	// PutAside are states that restores have replaced on this host, the last first.
	PutAside []PutAside `json:"putAside,omitempty"`
}

// EncryptionStatus is encryption at rest as this peer does it.
type EncryptionStatus struct {
	// Rules are, one each, the resources and by which keys they are written and
	// read. Keys have their names here and nothing else.
	Rules []string `json:"rules"`
	// Problem says why the rules do not hold, or not yet.
	Problem string `json:"problem,omitempty"`
}

// PeerStatus is one raft peer as the answering one sees it.
type PeerStatus struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	Address   string `json:"address"`
	Voter     bool   `json:"voter"`
	Leader    bool   `json:"leader"`
	Reachable bool   `json:"reachable"`
	// Busy is set if the peer has not answered in time, but its host does, and it has been silent for less than 5 s.
	Busy bool `json:"busy,omitempty"`
	// Expected: it was a member of the cluster that this one has replaced, and has not
	// come back as a voter yet.
	Expected bool   `json:"expected,omitempty"`
	Applied  uint64 `json:"applied"`
	Lag      uint64 `json:"lag"` // raft entries behind the leader
	Version  string `json:"version,omitempty"`
	// Behind says that it returned without its newest data, and how: it has no vote until a leader has brought it up to date.
	Behind string `json:"behind,omitempty"`
	// DiskFree is what is left for its store, in bytes; DiskFull: less than a leader needs to take writes.
	DiskFree int64 `json:"diskFree,omitempty"`
	DiskFull bool  `json:"diskFull,omitempty"`
	// SlowDiskMillis is the average duration of a write to the Raft log, if the disk counts as slow.
	SlowDiskMillis int64 `json:"slowDiskMillis,omitempty"`
}

// NodeStatus is one node.
type NodeStatus struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Ready   string `json:"ready"` // True, False, Unknown
	Reason  string `json:"reason,omitempty"`
	// NotReadySince is when the Ready condition last changed. It is zero while the node is Ready.
	NotReadySince time.Time `json:"notReadySince,omitzero"`
	// Short is what the node runs short of, by the name of its condition (DiskPressure,
	// MemoryPressure, PIDPressure), with the node's words.
	Short map[string]string `json:"short,omitempty"`
	// CriticalProblem is a Ready node's own description of a critical warning, with its code.
	CriticalProblem string `json:"criticalProblem,omitempty"`
	// NoServingCertificate is set if the node is Ready but has no valid certificate for logs and exec.
	NoServingCertificate bool `json:"noServingCertificate,omitempty"`
	// Unreachable holds the address and the error if the node is Ready but no peer can connect to its kubelet API.
	Unreachable string `json:"unreachable,omitempty"`
	// SwitchedOff is set while the operator or the autoscaler has switched the host off, so it need not be Ready.
	SwitchedOff bool `json:"switchedOff,omitempty"`
}

// DutyStatus is one task of the leader: a controller, the scheduler, the vip.
type DutyStatus struct {
	Name      string `json:"name"`
	Healthy   bool   `json:"healthy"`
	Message   string `json:"message,omitempty"`
	Restarts  int    `json:"restarts"`
	LastError string `json:"lastError,omitempty"`
}

// Why is what an object waits for.
type Why struct {
	// Kind is as asked for; Namespace is empty for what has none.
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	// By is who answers: a controller or the scheduler.
	By    string    `json:"by"`
	Waits []WhyWait `json:"waits"` // empty: it has all that it asks for
	// Explanation says, for a node, why its host is on, off or fenced.
	Explanation []string `json:"explanation,omitempty"`
}

// WhyWait is one thing that is waited for, and who decided it or has to act.
type WhyWait struct {
	For string `json:"for"`
	By  string `json:"by"`
}

// Refusal is the body of an error answer: what and what to do about it.
type Refusal struct {
	Error string `json:"error"`
}

// WriteRefusal answers an HTTP request with an error.
func WriteRefusal(w http.ResponseWriter, code int, err error) {
	hostapi.ErrorFormat{}.Write(w, hostapi.WithStatus(code, err))
}

// Admin talks to the peer on this host through its admin socket, which only root
// and the daemon's own user may open.
type Admin struct {
	socket hostapi.Socket
}

// ErrNotRunning says that no daemon listens on the admin socket.
var ErrNotRunning = errors.New("controld is not running on this host: `controld status` says why")

// NewAdmin makes a client of the socket.
func NewAdmin(socket string) *Admin {
	return &Admin{hostapi.Socket{Path: socket, Daemon: "controld", NotRunning: ErrNotRunning}}
}

// Status asks for the peer's view of the cluster.
func (a *Admin) Status(ctx context.Context) (Status, error) {
	return hostapi.Call(ctx, a, StatusRoute, hostapi.None{})
}

// Why asks what an object waits for.
func (a *Admin) Why(ctx context.Context, kind, namespace, name string) (Why, error) {
	return hostapi.Call(ctx, a, WhyRoute, WhyQuery{Kind: kind, Namespace: namespace, Name: name})
}

// SaveSnapshot takes a snapshot of the store in the configured directory. It fails if the peer cannot catch up
// with the cluster.
func (a *Admin) SaveSnapshot(ctx context.Context) (snapshotapi.File, error) {
	saved, err := hostapi.Call(ctx, a, SaveSnapshotRoute, SnapshotQuery{})
	return saved.File, err
}

// SavedSnapshot is the answer to POST /v1/snapshots.
type SavedSnapshot struct {
	snapshotapi.File
	// Stale is set if the peer had no quorum, so that the snapshot may lack acknowledged writes.
	Stale bool `json:"stale,omitempty"`
}

// SaveSnapshotAllowStale is like SaveSnapshot, but a peer that cannot catch up saves what it has instead of refusing.
func (a *Admin) SaveSnapshotAllowStale(ctx context.Context) (SavedSnapshot, error) {
	return hostapi.Call(ctx, a, SaveSnapshotRoute, SnapshotQuery{AllowStale: true})
}

// StepDown hands the leadership to another peer.
func (a *Admin) StepDown(ctx context.Context) error {
	return hostapi.Do(ctx, a, StepDownRoute, hostapi.None{})
}

// Send makes Admin a target for the rows of the route table.
func (a *Admin) Send(route hostapi.Spec, r *http.Request) (*http.Response, error) {
	return a.socket.Send(route, r)
}

// HTTP returns a client that sends every request to the admin socket, regardless of the URL's host.
func (a *Admin) HTTP() *http.Client { return a.socket.HTTP() }

// Call sends a JSON request to any admin route. It is for programs outside this module, which cannot use the route table.
func (a *Admin) Call(ctx context.Context, method, path string, in, out any) error {
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return fmt.Errorf("encode request: %w", err)
		}
		body = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://controld"+path, body)
	if err != nil {
		return fmt.Errorf("make request: %w", err)
	}
	resp, err := a.Send(hostapi.Spec{}, req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return DecodeAnswer(resp, out)
}

// DecodeAnswer reads a JSON answer into out, or the refusal as an error.
func DecodeAnswer(resp *http.Response, out any) error {
	const most = 8 << 20
	limits := inputlimit.Limits{Bytes: most, Depth: inputlimit.Request.Depth, Values: most / 8, NextStep: "check the host that sent it"}
	b, err := io.ReadAll(io.LimitReader(resp.Body, most+1))
	if err != nil {
		return fmt.Errorf("read response: %w", err)
	}
	if len(b) > most {
		return fmt.Errorf("read response: it is longer than the %d MiB limit", most>>20)
	}
	if resp.StatusCode/100 != 2 {
		var r Refusal
		if json.Unmarshal(b, &r) == nil && r.Error != "" {
			return errors.New(r.Error)
		}
		return fmt.Errorf("response %s: %.200s", resp.Status, b)
	}
	if out == nil {
		return nil
	}
	if err := limits.DecodeJSON(b, out); err != nil {
		return fmt.Errorf("decode response: %w", err)
	}
	return nil
}
