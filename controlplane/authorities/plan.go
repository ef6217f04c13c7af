package authorities

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/pki"
)

const (
	// replaceBefore is the part of an authority's life that is left when the next
	// generation is made.
	replaceBefore = pki.AuthorityLifetime / 5
	// retireAfter is how long after its successor was made a generation is trusted, where
	// nobody says otherwise: by then everything that it signed has ended.
	retireAfter = pki.LeafLifetime + 30*24*time.Hour
	// oneRotation is how long after a generation was made, by when everybody has taken it up,
	// to ask for the next one means the same one: a command was repeated.
	oneRotation = time.Hour
)

// Seen is what a peer sees.
type Seen struct {
	Now     time.Time
	Leading bool
	// Document is what is in the store; nil for none that can be read.
	Document *seal.Contents
	// Known are the generations in this peer's directory, newest first.
	Known []pki.Generation
	// Cluster and Encryption are this peer's own; Encryption is empty where it encrypts
	// nothing, or its file is not in force.
	Cluster    peer.Cluster
	Encryption []byte
	// Behind are the peers that would not follow a rotation: their version knows none.
	Behind []string
	// Users says who has certificates of a generation, by its number.
	Users map[int][]string
	// Unasked says why Users may lack some.
	Unasked error
	// Patient: this peer has led for a while, so that a clock that is wrong after a boot
	// has probably been set.
	Patient bool
}

// Step is what to do next. The zero Step is nothing.
type Step struct {
	What string // for the log
	// Write replaces the document. Rotate adds a next generation to it first.
	Write  *seal.Contents
	Rotate bool
	// Adopt is to be in the directory.
	Adopt []pki.Generation
}

// Next is the one thing to do now.
func Next(s Seen) Step {
	if s.Document == nil {
		if !s.Leading {
			return Step{}
		}
		return Step{What: "what the cluster is, is sealed into the store", Write: &seal.Contents{Cluster: s.Cluster, Authorities: s.Known, Encryption: s.Encryption}}
	}
	doc := *s.Document
	newest := doc.Authorities[0]
	if slices.ContainsFunc(s.Known, func(g pki.Generation) bool { return g.Number >= newest.Number && !holds(doc.Authorities, g) }) {
		// A snapshot of before a rotation was restored. Nodes have certificates of the
		// authorities that it does not know.
		doc.Authorities = pki.MergeGenerations(doc.Authorities, s.Known)
		return Step{What: "authorities that are newer than the restored state are put back into it", Write: &doc}
	}
	if !slices.EqualFunc(doc.Authorities, s.Known, func(a, b pki.Generation) bool {
		return a.ID() == b.ID() && bytes.Equal(a.Bundle.SAPub, b.Bundle.SAPub)
	}) {
		return Step{What: fmt.Sprintf("this peer follows the store: generation %d of the authorities issues, of %d that are trusted", newest.Number, len(doc.Authorities)), Adopt: doc.Authorities}
	}
	if grown := doc.Cluster.Grown(s.Cluster); grown != doc.Cluster {
		// Whether it leads or not: its API gives out addresses of the family, and tells nodes of it.
		doc.Cluster = grown
		return Step{What: "a family of addresses that is newer than the restored state is put back into it", Write: &doc}
	}
	if !s.Leading {
		return Step{}
	}
	cluster := s.Cluster.Grown(doc.Cluster) // a family is in the document before any peer has it
	if len(s.Encryption) > 0 && !bytes.Equal(s.Encryption, doc.Encryption) || doc.Cluster != cluster {
		doc.Cluster = cluster
		if len(s.Encryption) > 0 { // without: data may still be encrypted by the keys of before
			doc.Encryption = s.Encryption
		}
		return Step{What: "the sealed document is brought up to date", Write: &doc}
	}
	if newest.Ends().Sub(s.Now) < replaceBefore && len(s.Behind) == 0 {
		return Step{What: fmt.Sprintf("the authorities end on %s: the next generation is made", newest.Ends().Format(time.DateOnly)), Write: &doc, Rotate: true}
	}
	if keep, gone := living(doc.Authorities, s); len(gone) > 0 && s.Patient {
		// An error means a key that cannot be read, which would have been refused before.
		if first, err := pki.Outlive(keep[0], gone); err == nil {
			doc.Authorities = append([]pki.Generation{first}, keep[1:]...)
			return Step{What: "authorities whose certificates have all ended are retired", Write: &doc}
		}
	}
	past := func(g pki.Generation) bool { return !g.Until.IsZero() && s.Now.After(g.Until) }
	if i := slices.IndexFunc(doc.Authorities, past); i >= 0 && s.Patient {
		doc.Authorities = slices.Clone(doc.Authorities)
		doc.Authorities[i].Bundle.SAPub, doc.Authorities[i].Until = nil, time.Time{}
		return Step{What: "token keys of retired authorities are trusted no longer: pods have new tokens", Write: &doc}
	}
	return Step{}
}

func holds(all []pki.Generation, g pki.Generation) bool {
	return slices.ContainsFunc(all, func(o pki.Generation) bool { return o.ID() == g.ID() })
}

// living are the generations that something may still need, and the others.
func living(all []pki.Generation, s Seen) (keep, gone []pki.Generation) {
	if s.Unasked != nil {
		return all, nil
	}
	keep = all[:1:1]
	for i, g := range all[1:] {
		if s.Now.Sub(all[i].Made) < retireAfter || len(s.Users[g.Number]) > 0 {
			keep = append(keep, g)
		} else {
			gone = append(gone, g)
		}
	}
	return keep, gone
}

// Rotation is the document with the next generation of authorities, or as it is where that
// has just been made and the one before is trusted still. It refuses while somebody would
// be left behind.
func Rotation(s Seen) (*seal.Contents, error) {
	if len(s.Behind) > 0 {
		return nil, fmt.Errorf("these peers run a version that cannot follow, or do not run: %s: upgrade and start them, or remove them, then run this again", strings.Join(s.Behind, ", "))
	}
	doc := *s.Document
	if age := s.Now.Sub(doc.Authorities[0].Made); len(doc.Authorities) > 1 && age >= 0 && age < oneRotation {
		return &doc, nil
	}
	next, err := pki.NextGeneration(doc.Authorities, s.Now)
	if err != nil {
		return nil, err
	}
	doc.Authorities = append([]pki.Generation{next}, doc.Authorities...)
	return &doc, nil
}

// Retirement is the document with the newest generation alone, whose ServiceAccount key is
// the only one as soon as pods have no tokens of others. It refuses while somebody has
// certificates of an older one.
func Retirement(s Seen) (*seal.Contents, error) {
	doc := *s.Document
	if len(doc.Authorities) == 1 {
		return nil, fmt.Errorf("there is only generation %d of the authorities, which issues: `controld certificates rotate` makes the next one", doc.Authorities[0].Number)
	}
	if s.Unasked != nil {
		return nil, fmt.Errorf("who has certificates of the older authorities is not known: %w", s.Unasked)
	}
	for _, g := range doc.Authorities[1:] {
		if u := s.Users[g.Number]; len(u) > 0 {
			return nil, fmt.Errorf("generation %d of the authorities is in use by %s: each renews by itself within an hour of being up and reaching the cluster; remove those that are gone for good", g.Number, strings.Join(u, ", "))
		}
	}
	newest, err := pki.Alone(doc.Authorities, s.Now)
	if err != nil {
		return nil, err
	}
	doc.Authorities = []pki.Generation{newest}
	return &doc, nil
}
