package access

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// restoreKind is a way in which a cluster comes from another.
type restoreKind string

const (
	withConsent    restoreKind = "a restore with a leader"
	withoutConsent restoreKind = "a recovery, or a restore without a leader"
	onNewHost      restoreKind = "a restore on a new host"
)

func (l lineage) successor(id string, kind restoreKind) lineage {
	next := lineage{id: id, peers: l.peers[:1], replaced: slices.Concat([]string{l.id}, l.replaced), agreed: l.agreed}
	switch kind {
	case withConsent:
		next.agreed = slices.Concat(l.agreed, []string{l.id})
	case onNewHost:
		next.peers, next.agreed = []string{"peer of " + id}, nil
	}
	return next
}

func (l lineage) mayDelete(m sitebackup.Marker, cluster string) bool {
	own := l.ownClusters(m)
	return m.Cluster == l.id && (own == nil || slices.Contains(own, cluster))
}

var firstCluster = lineage{id: "first", peers: []string{"a", "b", "c"}}

func TestProperty_BackupsContinueOnTheSamePeers(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		current, allAgreed := firstCluster, true
		marker := current.becomeOwner(sitebackup.Marker{})
		for i := range rapid.IntRange(1, 6).Draw(t, "restores") {
			kind := rapid.SampledFrom([]restoreKind{withConsent, withoutConsent}).Draw(t, "kind")
			current, allAgreed = current.successor(fmt.Sprint(i), kind), allAgreed && kind == withConsent
			if rapid.Bool().Draw(t, "the destination is attached") {
				marker = current.claim(marker)
			}
		}
		marker = current.claim(marker)
		if !current.mayDelete(marker, current.id) || current.mayDelete(marker, firstCluster.id) != allAgreed {
			t.Fatalf("got %+v, want %+v to own it, and to delete the first cluster's sets only if all have agreed", marker, current)
		}
		if marker = current.takeOver(marker); !current.mayDelete(marker, firstCluster.id) {
			t.Fatalf("got %+v after a take-over, want no inherited sets", marker)
		}
	})
}

// The original keeps running while copies are made of it and of each other, and all of them use the destination.
func TestProperty_NoClusterPrunesTheSetsOfAnotherThatRuns(t *testing.T) {
	property.Check(t, 500, func(t *rapid.T) {
		ancestor := firstCluster
		original := ancestor.successor("original", withConsent)
		marker, running := original.claim(ancestor.becomeOwner(sitebackup.Marker{})), []lineage{original}
		var writers []string
		for step := range rapid.IntRange(1, 20).Draw(t, "steps") {
			i := rapid.IntRange(0, len(running)-1).Draw(t, "cluster")
			c, kind := running[i], rapid.SampledFrom([]restoreKind{"", "", withConsent, withoutConsent, onNewHost}).Draw(t, "restore")
			switch {
			case kind == withConsent && i > 0:
				running[i] = c.successor(fmt.Sprint(step), kind)
			case kind == withoutConsent || kind == onNewHost:
				running = append(running, c.successor(fmt.Sprint(step), kind))
			default:
				marker = c.claim(marker)
				if i == 0 && !c.mayDelete(marker, ancestor.id) {
					t.Fatalf("got %+v, want the original to have the destination with its ancestor's sets", marker)
				}
				for _, other := range running {
					if other.id != c.id && slices.Contains(writers, other.id) && c.mayDelete(marker, other.id) {
						t.Fatalf("got %+v, want %+v to keep the sets of %s", marker, c, other.id)
					}
				}
				writers = append(writers, marker.Cluster)
				if i > 0 && (c.mayDelete(marker, original.id) || c.mayDelete(marker, ancestor.id)) {
					t.Fatalf("got %+v, want the copy %+v to keep the original's sets", marker, c)
				}
				if marker.Cluster == c.id && !overlaps(c.peers, firstCluster.peers) {
					t.Fatalf("got %+v, want no owner on new hosts", marker)
				}
			}
		}
	})
}

func TestClaim_DoesNotUndoATakeOver(t *testing.T) {
	recovered := firstCluster.successor("recovered", withoutConsent)
	inherited := recovered.claim(firstCluster.becomeOwner(sitebackup.Marker{}))
	for _, c := range []struct{ chosen, other lineage }{
		{recovered, firstCluster}, {firstCluster, recovered}, {firstCluster, recovered.successor("again", withConsent)},
	} {
		if got := c.other.claim(c.chosen.takeOver(inherited)); got.Cluster != c.chosen.id {
			t.Errorf("got the owner %s, want %s", got.Cluster, c.chosen.id)
		}
	}
}

func TestClaim_KeepsTheDisplacedClustersSetsUntilATakeOver(t *testing.T) {
	recovered := firstCluster.successor("recovered", withoutConsent)
	restored := recovered.successor("restored", withConsent)
	marker := firstCluster.claim(restored.claim(recovered.claim(firstCluster.becomeOwner(sitebackup.Marker{}))))
	next := firstCluster.successor("next", withConsent)
	for _, owner := range []lineage{firstCluster, next} {
		marker = owner.claim(marker)
		if !owner.mayDelete(marker, firstCluster.id) || owner.mayDelete(marker, recovered.id) || owner.mayDelete(marker, restored.id) {
			t.Errorf("got %+v, want %s to delete only the sets of its own line", marker, owner.id)
		}
	}
	if marker = next.takeOver(marker); !next.mayDelete(marker, recovered.id) || !next.mayDelete(marker, restored.id) {
		t.Errorf("got %+v after a take-over, want no inherited sets", marker)
	}
}
