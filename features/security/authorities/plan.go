package authorities

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/pki"
)

const (
	// rotateBeforeExpiry is the remaining CA lifetime at which an automatic rotation starts.
	rotateBeforeExpiry = pki.AuthorityLifetime / 5
	// oldCARetention is how long a generation stays trusted after its successor was created, unless an operator retires it
	// earlier. By then all certificates that it signed have expired.
	oldCARetention = pki.LeafLifetime + 30*24*time.Hour
	// duplicateRotationWindow is the time after a rotation in which another request counts as a repetition and is ignored. All
	// hosts switch to the new CAs within it.
	duplicateRotationWindow = time.Hour
)

// Observation is the state from which a peer decides its next step.
type Observation struct {
	Now     time.Time
	Leading bool
	// Document is the sealed document in the store, or nil if it is missing or cannot be decrypted.
	Document *seal.Contents
	// LastDocument is the last document that this peer could decrypt, if any. It is set only if Document is nil.
	LastDocument seal.Contents
	// Known are the generations in this peer's directory, newest first.
	Known []pki.Generation
	// Cluster and Encryption are this peer's local settings. Encryption is empty if encryption at rest is off or the
	// API server has not loaded the file.
	Cluster    peer.Cluster
	Encryption []byte
	// Behind lists the peers that have published no report.
	Behind []string
	// Users maps each CA generation to the peers and nodes that hold certificates issued by it.
	Users map[int][]string
	// Unasked is the error from listing the nodes. If it is set, Users may be incomplete.
	Unasked error
	// Patient is true if this peer has been the leader long enough for a wrong clock at boot to have been corrected.
	Patient bool
}

// Step is the next action. The zero Step means that nothing is to be done.
type Step struct {
	What string // log message
	// Write replaces the document. If Rotate is set, a new CA generation is added first.
	Write  *seal.Contents
	Rotate bool
	// Adopt lists the generations to write to the PKI directory.
	Adopt []pki.Generation
}

// Next returns the next action for the observed state.
func Next(s Observation) Step {
	if s.Document == nil {
		if !s.Leading {
			return Step{}
		}
		doc := seal.Contents{Cluster: s.Cluster, Authorities: s.Known, Encryption: s.LastDocument.Encryption, Recovery: s.LastDocument.Recovery}
		doc.RecoveryAuthentication = s.LastDocument.RecoveryAuthentication
		if len(doc.Encryption) == 0 {
			doc.Encryption = s.Encryption
		}
		return Step{What: "created the sealed document with the cluster's CAs and settings", Write: &doc}
	}
	doc := *s.Document
	newest := doc.Authorities[0]
	if slices.ContainsFunc(s.Known, func(g pki.Generation) bool {
		return g.Number >= newest.Number && !containsGeneration(doc.Authorities, g)
	}) {
		// A snapshot from before a rotation was restored. Nodes hold certificates from CAs that the snapshot lacks.
		doc.Authorities = pki.MergeGenerations(doc.Authorities, s.Known)
		return Step{What: "added CAs that are newer than the restored snapshot to the sealed document", Write: &doc}
	}
	if !slices.EqualFunc(doc.Authorities, s.Known, equalGenerations) {
		return Step{What: fmt.Sprintf("updating this peer's CAs: generation %d issues certificates; trusted generations: %d", newest.Number, len(doc.Authorities)), Adopt: doc.Authorities}
	}
	if grown := doc.Cluster.WithGrownNetworks(s.Cluster); grown != doc.Cluster {
		// Followers do this too, because their API already allocates addresses of those networks and advertises them to
		// nodes.
		doc.Cluster = grown
		return Step{What: "added an IP family or a pod network that is newer than the restored snapshot to the sealed document", Write: &doc}
	}
	if !s.Leading {
		return Step{}
	}
	cluster := s.Cluster.WithGrownNetworks(doc.Cluster) // new networks are in the document before any peer applies them
	if len(s.Encryption) > 0 && !bytes.Equal(s.Encryption, doc.Encryption) || doc.Cluster != cluster {
		doc.Cluster = cluster
		if len(s.Encryption) > 0 { // otherwise keep the old keys, which stored data may still need
			doc.Encryption = s.Encryption
		}
		return Step{What: "updated the sealed document", Write: &doc}
	}
	// Under a site CA the operator must have the next CA signed. `controld status` asks for that.
	if !newest.UnderSiteCA() && newest.Ends().Sub(s.Now) < rotateBeforeExpiry && len(s.Behind) == 0 {
		return Step{What: fmt.Sprintf("the CAs expire on %s: created the next generation", newest.Ends().Format(time.DateOnly)), Write: &doc, Rotate: true}
	}
	if keep, retired := partitionCAsByUse(doc.Authorities, s); len(retired) > 0 && s.Patient {
		// This fails only for an unparsable key, which would have been rejected earlier.
		if first, err := pki.InheritTokenKeys(keep[0], retired); err == nil {
			doc.Authorities = append([]pki.Generation{first}, keep[1:]...)
			return Step{What: "retired the CAs whose certificates have all expired", Write: &doc}
		}
	}
	past := func(g pki.Generation) bool { return !g.Until.IsZero() && s.Now.After(g.Until) }
	if i := slices.IndexFunc(doc.Authorities, past); i >= 0 && s.Patient {
		doc.Authorities = slices.Clone(doc.Authorities)
		doc.Authorities[i].Bundle.SAPub, doc.Authorities[i].Until = nil, time.Time{}
		return Step{What: "removed the ServiceAccount keys of retired CAs, because pods have new tokens", Write: &doc}
	}
	return Step{}
}

// equalGenerations compares the ID and everything that can change during a generation's life.
func equalGenerations(a, b pki.Generation) bool {
	return a.ID() == b.ID() && bytes.Equal(a.Bundle.SAPub, b.Bundle.SAPub) && bytes.Equal(a.NextCAKey, b.NextCAKey) &&
		bytes.Equal(a.Bundle.CA.Site, b.Bundle.CA.Site) && slices.Equal(a.Bundle.APINames, b.Bundle.APINames)
}

func containsGeneration(all []pki.Generation, g pki.Generation) bool {
	return slices.ContainsFunc(all, func(o pki.Generation) bool { return o.ID() == g.ID() })
}

// partitionCAsByUse splits the generations into those that may still be in use and those that can be retired.
func partitionCAsByUse(all []pki.Generation, s Observation) (keep, retired []pki.Generation) {
	if s.Unasked != nil {
		return all, nil
	}
	keep = all[:1:1]
	for i, g := range all[1:] {
		if s.Now.Sub(all[i].Made) < oldCARetention || len(s.Users[g.Number]) > 0 {
			keep = append(keep, g)
		} else {
			retired = append(retired, g)
		}
	}
	return keep, retired
}

// Rotation returns the document with a new CA generation. It returns the document unchanged if a rotation has just
// happened and the previous generation is still trusted. It fails if a peer has never published a report, or if the
// cluster is under a site CA. A peer that is down does not prevent it.
func Rotation(s Observation) (*seal.Contents, error) {
	if s.Document != nil && s.Document.Authorities[0].UnderSiteCA() {
		return nil, errUnderSiteCA
	}
	return SelfSignedRotation(s)
}

// SelfSignedRotation is like Rotation, but takes a cluster that is under a site CA out of the site's PKI.
func SelfSignedRotation(s Observation) (*seal.Contents, error) {
	if len(s.Behind) > 0 {
		return nil, fmt.Errorf("these peers have not reported their certificates: %s: start them, or remove them, then run this again", strings.Join(s.Behind, ", "))
	}
	doc := *s.Document
	if age := s.Now.Sub(doc.Authorities[0].Made); len(doc.Authorities) > 1 && age >= 0 && age < duplicateRotationWindow && !doc.Authorities[0].UnderSiteCA() {
		return &doc, nil
	}
	next, err := pki.NextGeneration(doc.Authorities, s.Now)
	if err != nil {
		return nil, err
	}
	return withSuccessor(&doc, next), nil
}

// Retirement returns the document with only the newest CA generation. Older ServiceAccount keys stay trusted until pods
// have new tokens. It fails while a peer or node holds certificates of an older generation.
func Retirement(s Observation) (*seal.Contents, error) {
	doc := *s.Document
	if len(doc.Authorities) == 1 {
		return nil, fmt.Errorf("there is nothing to retire, because CA generation %d is the only one: `controld certificates rotate` creates the next one", doc.Authorities[0].Number)
	}
	if s.Unasked != nil {
		return nil, fmt.Errorf("cannot determine which nodes still use the older CAs: %w", s.Unasked)
	}
	for _, g := range doc.Authorities[1:] {
		if u := s.Users[g.Number]; len(u) > 0 {
			return nil, fmt.Errorf("CA generation %d is in use by %s: each host renews its certificates automatically within an hour of reaching the cluster; remove the hosts that are permanently gone", g.Number, strings.Join(u, ", "))
		}
	}
	newest, err := pki.RetireOlder(doc.Authorities, s.Now)
	if err != nil {
		return nil, err
	}
	doc.Authorities = []pki.Generation{newest}
	return &doc, nil
}
