package onsite

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/destination"
)

// kind orders the objects so that each depends only on earlier kinds. They are added in this order, and removed in reverse.
type kind int

const (
	kindMarker kind = iota
	kindKey
	kindConfig
	kindPack
	kindIndex
	kindSnapshot
	kindRecord // a pin, a check or the marker's copy
	kindManifest
)

var repositoryKinds = map[string]kind{"keys": kindKey, "config": kindConfig, "data": kindPack, "index": kindIndex, "snapshots": kindSnapshot}

// classify returns an object's kind, and its repository if it has one.
func classify(name string) (_ kind, repository string) {
	parts := strings.Split(name, "/")
	switch {
	case name == sitebackup.MarkerObject:
		return kindMarker, ""
	case parts[0] == sitebackup.SetsDir:
		return kindManifest, ""
	case parts[0] == sitebackup.RepositoriesDir && len(parts) > 2:
		return cmp.Or(repositoryKinds[parts[2]], kindRecord), parts[1]
	}
	return kindRecord, ""
}

func kindOf(name string) kind {
	k, _ := classify(name)
	return k
}

// isNamedByHash is false for the objects whose content can differ between two copies.
func isNamedByHash(name string) bool {
	return slices.Contains([]kind{kindKey, kindPack, kindIndex, kindSnapshot}, kindOf(name))
}

// listing has the size of each object. It leaves out the reserve, which only the primary copy needs.
type listing map[string]int64

func list(ctx context.Context, s sitebackup.ObjectStore, dir string) (listing, error) {
	objects := listing{}
	err := s.List(ctx, dir, func(o sitebackup.Object) error {
		if o.Name != sitebackup.ReserveObject {
			objects[o.Name] = o.Bytes
		}
		return nil
	})
	if destination.IsMissingRoot(err) {
		return objects, nil
	}
	return objects, err
}

func (l listing) has(name string) bool {
	_, ok := l[name]
	return ok
}
