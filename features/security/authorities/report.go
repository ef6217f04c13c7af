package authorities

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// peerReportsKeyPrefix is the store prefix under which each peer publishes its Report, by peer ID. Reports contain no secrets.
const peerReportsKeyPrefix = "/tripod/peers/"

// Report describes the certificates and CIDRs that a peer uses.
type Report struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Generation is the newest CA generation that the peer has.
	Generation   int               `json:"generation"`
	Certificates []pki.Certificate `json:"certificates"`
	// Networks are the CIDRs that the peer's API served when it was last ready.
	Networks networks.Networks `json:"networks,omitzero"`
	// SitePKI is always true. Without it, a peer of 0.2.0 refuses a site CA and extra API names.
	SitePKI bool `json:"sitePKI,omitempty"`
	// PodNetworkExpansion is always true. Without it, a peer of 0.2.0 refuses to expand the pod network.
	PodNetworkExpansion bool `json:"podNetworkExpansion,omitempty"`
}

// Reports returns the reports of the current members, sorted by name.
func (k *CARotator) Reports() ([]Report, error) {
	r, err := k.Store.Range(&pb.RangeRequest{Key: []byte(peerReportsKeyPrefix), RangeEnd: []byte(peerReportsKeyPrefix[:len(peerReportsKeyPrefix)-1] + "0")})
	if err != nil {
		return nil, fmt.Errorf("read the peers' certificate reports: %w", err)
	}
	members := k.Members()
	var out []Report
	for _, kv := range r.Kvs {
		var p Report
		if json.Unmarshal(kv.Value, &p) != nil || members[p.ID] == "" {
			continue // written by a newer version or by a removed peer
		}
		out = append(out, p)
	}
	slices.SortFunc(out, func(a, b Report) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// publishPeerReport publishes this peer's report if it differs from the stored one.
func (k *CARotator) publishPeerReport(ctx context.Context, known []pki.Generation) error {
	if k.Members()[k.Peer] == "" {
		return nil // the cluster would not accept a write from a non-member
	}
	certs, err := k.Dir.Certificates()
	if err != nil {
		return err
	}
	key := []byte(peerReportsKeyPrefix + k.Peer)
	old, err := k.readStoreKey(string(key))
	if err != nil {
		return err
	}
	var previous Report
	_ = json.Unmarshal(old.GetValue(), &previous) // a missing or invalid report is overwritten
	r := Report{ID: k.Peer, Name: k.Name, Generation: known[0].Number, Certificates: certs, Networks: previous.Networks, SitePKI: true, PodNetworkExpansion: true}
	if k.Serves != nil && k.Serves() {
		if r.Networks, err = k.Cluster.Networks(); err != nil {
			return err
		}
	}
	b, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("encode the report on certificates: %w", err)
	}
	if string(old.GetValue()) == string(b) {
		return nil
	}
	res, err := k.Proposer.Propose(ctx, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: key, Value: b}})
	if err == nil {
		err = res.Err
	}
	if err != nil {
		return fmt.Errorf("report this peer's certificates: %w", err)
	}
	return nil
}

// membersWithoutReport returns the sorted names of the members that have published no report.
func membersWithoutReport(members map[string]string, rs []Report) []string {
	var out []string
	for id, name := range members {
		if !slices.ContainsFunc(rs, func(r Report) bool { return r.ID == id }) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}
