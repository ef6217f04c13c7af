package supply

import (
	"maps"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/oci"
)

// subjectDigest returns the digest of the manifest that the item is attached to, or "" if it is not an attachment.
func (i Item) subjectDigest() digest.Digest {
	if i.Subject != "" || i.IsPackage() {
		return i.Subject
	}
	if !strings.Contains(i.Name, ":sha256-") { // avoids parsing most names
		return ""
	}
	d := oci.TagSubject(oci.Tag(i.Name))
	if _, own := i.Blobs[d]; own || d == i.Root { // some mirroring tools tag an image with its own digest
		return ""
	}
	return d
}

// ownershipGraph records which items exist only for the sake of others. An attachment (a signature, an SBOM or another referrer)
// belongs to the images that contain its subject, and an untagged manifest belongs to the indexes that list it.
type ownershipGraph struct {
	ownersByDependent map[string][]string // by the name of the dependent item
	dependentsByOwner map[string][]string // by the name of the owner
}

func newOwnershipGraph(items map[string]Item) ownershipGraph {
	containing := map[digest.Digest][]string{}
	for name, i := range items {
		if i.IsPackage() {
			continue
		}
		containing[i.Root] = append(containing[i.Root], name)
		for d := range i.Blobs {
			if d != i.Root {
				containing[d] = append(containing[d], name)
			}
		}
	}
	g := ownershipGraph{ownersByDependent: map[string][]string{}, dependentsByOwner: map[string][]string{}}
	for name, i := range items {
		if i.IsPackage() {
			continue
		}
		candidates := containing[i.subjectDigest()]
		if oci.Tag(name) == "" {
			candidates = slices.Concat(candidates, containing[i.Root])
		}
		for _, owner := range candidates {
			if items[owner].Root != i.Root {
				g.ownersByDependent[name] = append(g.ownersByDependent[name], owner)
				g.dependentsByOwner[owner] = append(g.dependentsByOwner[owner], name)
			}
		}
	}
	return g
}

// propagateKeepReasons adds to reasons every item that belongs, directly or not, to an item in it. A dependent gets its owner's reason.
func (g ownershipGraph) propagateKeepReasons(reasons map[string]string) {
	for queue := slices.Sorted(maps.Keys(reasons)); len(queue) > 0; queue = queue[1:] {
		for _, name := range g.dependentsByOwner[queue[0]] {
			if _, ok := reasons[name]; !ok {
				reasons[name] = reasons[queue[0]]
				queue = append(queue, name)
			}
		}
	}
}

// cascadeRemoval follows the latest additions to removed, and adds every item whose owners are now all removed, except those
// in spared. It returns latest with the items that it has added.
func (g ownershipGraph) cascadeRemoval(removed map[string]bool, spared map[string]string, latest []string) []string {
	remains := func(name string) bool { return !removed[name] }
	for i := 0; i < len(latest); i++ {
		for _, name := range g.dependentsByOwner[latest[i]] {
			if _, ok := spared[name]; !ok && !removed[name] && !slices.ContainsFunc(g.ownersByDependent[name], remains) {
				removed[name] = true
				latest = append(latest, name)
			}
		}
	}
	return latest
}

// Referrers returns, in sorted order, the manifests of a repository that may have the given subject. They include the
// entries of an index under the referrers tag schema, which clients write when a registry has no referrers API. The caller
// must read each manifest to confirm its subject.
func (c *Catalog) Referrers(repository string, subject digest.Digest) []digest.Digest {
	found := map[digest.Digest]bool{}
	listed := c.Items[repository+":"+subject.Algorithm().String()+"-"+subject.Encoded()].Blobs
	for name, i := range c.Items {
		if _, ok := listed[i.Root]; (ok || i.subjectDigest() == subject) && oci.Repository(name) == repository {
			found[i.Root] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}
