package authorities

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/pki"
)

// reports is the prefix of the keys at which each peer says, by its ID, which
// certificates it has. They tell no secret.
const reports = "/tripod/peers/"

// Report is what a peer says of itself.
type Report struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Generation is the newest that the peer works with.
	Generation   int               `json:"generation"`
	Certificates []pki.Certificate `json:"certificates"`
	// Networks are those with which its API has answered last.
	Networks networks.Networks `json:"networks,omitzero"`
}

// Reports are those of the members, ordered by name.
func (k *Keeper) Reports() ([]Report, error) {
	r, err := k.Store.Range(&pb.RangeRequest{Key: []byte(reports), RangeEnd: []byte(reports[:len(reports)-1] + "0")})
	if err != nil {
		return nil, fmt.Errorf("read what the peers report: %w", err)
	}
	members := k.Members()
	var out []Report
	for _, kv := range r.Kvs {
		var p Report
		if json.Unmarshal(kv.Value, &p) != nil || members[p.ID] == "" {
			continue // of a later version, or of a peer that is none any more
		}
		out = append(out, p)
	}
	slices.SortFunc(out, func(a, b Report) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// report writes this peer's where it is not what the store has.
func (k *Keeper) report(ctx context.Context, known []pki.Generation) error {
	if k.Members()[k.Peer] == "" {
		return nil // no member yet, or no more: nothing that it says would be taken
	}
	certs, err := k.Dir.Certificates()
	if err != nil {
		return err
	}
	key := []byte(reports + k.Peer)
	old, err := k.read(string(key))
	if err != nil {
		return err
	}
	var was Report
	_ = json.Unmarshal(old.GetValue(), &was) // none, or one that is replaced
	r := Report{ID: k.Peer, Name: k.Name, Generation: known[0].Number, Certificates: certs, Networks: was.Networks}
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

// behind are the members that report nothing.
func behind(members map[string]string, rs []Report) []string {
	var out []string
	for id, name := range members {
		if !slices.ContainsFunc(rs, func(r Report) bool { return r.ID == id }) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}
