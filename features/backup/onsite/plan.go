package onsite

import (
	"cmp"
	"path"
	"slices"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// repositoryComparison is what the two listings say about one repository.
type repositoryComparison struct {
	// isNeeded is set if a set of the source uses the repository.
	isNeeded bool
	inSource [kindManifest]int
	// isShared is set if the two have a file in common. Otherwise each copy has created its own repository of this name.
	isShared bool
	// hasOldIndex is set if the target has an index file that the source lacks, as after a prune.
	hasOldIndex bool
}

// isReplaced reports whether the target's files are of no use.
func (r repositoryComparison) isReplaced() bool {
	if r.inSource == [kindManifest]int{} {
		return !r.isNeeded
	}
	return !r.isShared
}

// hasRemoved reports whether the source lacks a file of the given kind on purpose, and not because it is damaged.
func (r repositoryComparison) hasRemoved(k kind) bool {
	if k == kindKey { // Only the site repository's second key is ever replaced.
		return r.inSource[kindKey] > 1
	}
	return k != kindConfig && r.hasOldIndex && (!r.isNeeded || r.inSource[kindIndex] > 0 && r.inSource[kindPack] > 0)
}

func compareRepositories(source, target listing, sets []sitebackup.SetInfo) map[string]repositoryComparison {
	all := map[string]repositoryComparison{}
	for _, set := range sets {
		for _, data := range set.Parts() {
			all[data.Repository] = repositoryComparison{isNeeded: true}
		}
	}
	for name := range source {
		if k, repository := classify(name); repository != "" {
			r := all[repository]
			r.inSource[k]++
			r.isShared = r.isShared || target.has(name) && isNamedByHash(name)
			all[repository] = r
		}
	}
	for name := range target {
		if k, repository := classify(name); k == kindIndex && !source.has(name) {
			r := all[repository]
			r.hasOldIndex = true
			all[repository] = r
		}
	}
	return all
}

// plan returns the objects to copy, and those to remove from the target before and after that. differing has the
// objects of the source that the target lacks or has with another content, and sets has the source's sets.
func plan(source, target listing, differing []string, sets []sitebackup.SetInfo) (wanted, early, late []string) {
	repositories := compareRepositories(source, target, sets)
	manifests, snapshots, hasCorrupt := map[string]sitebackup.SetInfo{}, map[string]bool{}, false
	for _, set := range sets {
		manifests[path.Join(sitebackup.SetsDir, set.ID+".json")], hasCorrupt = set, hasCorrupt || set.Format == 0
		for _, data := range set.Parts() {
			snapshots[path.Join(sitebackup.RepositoriesDir, data.Repository, "snapshots", data.Snapshot)] = true
		}
	}
	for _, name := range differing {
		switch k, repository := classify(name); {
		case !target.has(name):
		case k == kindManifest && manifests[name].Format == 0, k == kindConfig && repositories[repository].isShared:
			continue // The source is damaged.
		case k == kindManifest, k == kindConfig:
			early = append(early, name)
		}
		wanted = append(wanted, name)
	}
	slices.SortStableFunc(wanted, func(a, b string) int { return cmp.Compare(manifests[a].Sequence, manifests[b].Sequence) })
	for name := range target {
		switch k, repository := classify(name); {
		case source.has(name) || snapshots[name]:
		case repository == "":
			early = append(early, name)
		case hasCorrupt: // Nobody knows which data that set needs.
		case k == kindSnapshot || repositories[repository].isReplaced():
			early = append(early, name)
		case repositories[repository].hasRemoved(k):
			late = append(late, name)
		}
	}
	return wanted, early, late
}
