package catalog

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func repositoryPath(repository string, elements ...string) string {
	return path.Join(sitebackup.RepositoriesDir, repository, path.Join(elements...))
}

// Repositories returns the sorted names of all repositories. It lists every object of the destination.
func (c Catalog) Repositories(ctx context.Context) ([]string, error) {
	found := map[string]bool{}
	err := c.Store.List(ctx, sitebackup.RepositoriesDir, func(o sitebackup.Object) error {
		name, _, isDirectory := strings.Cut(strings.TrimPrefix(o.Name, sitebackup.RepositoriesDir+"/"), "/")
		if _, generation := splitName(name); isDirectory && generation > 0 {
			found[name] = true
		}
		return nil
	})
	return slices.Sorted(maps.Keys(found)), err
}

// DeleteRepository deletes a repository and its check. It does nothing for the newest site repository, whose keys
// cannot be recreated without the recovery key.
func (c Catalog) DeleteRepository(ctx context.Context, name string) error {
	if err := validateNames(name); err != nil {
		return err
	}
	if base, generation := splitName(name); base == Site {
		if newest, err := c.newestGeneration(ctx, Site); err != nil || generation >= newest {
			return err
		}
	}
	// Without its config, a partly deleted repository receives no backup.
	if err := c.Store.Delete(ctx, repositoryPath(name, "config")); err != nil {
		return err
	}
	objects, err := c.objects(ctx, name)
	if err != nil {
		return err
	}
	return c.deleteAll(ctx, append(objects, checkObject(name)))
}

func (c Catalog) objects(ctx context.Context, repository string) (names []string, err error) {
	err = c.Store.List(ctx, repositoryPath(repository), func(o sitebackup.Object) error {
		names = append(names, o.Name)
		return nil
	})
	return names, err
}

func (c Catalog) deleteAll(ctx context.Context, objects []string) error {
	for _, name := range objects {
		if err := c.Store.Delete(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// Snapshots returns the sorted IDs of a repository's restic snapshots.
func (c Catalog) Snapshots(ctx context.Context, repository string) ([]string, error) {
	if err := validateNames(repository); err != nil {
		return nil, err
	}
	return c.names(ctx, repositoryPath(repository, "snapshots"), "")
}

// DeleteSnapshot deletes a restic snapshot. Its data remains until the repository is pruned.
func (c Catalog) DeleteSnapshot(ctx context.Context, repository, id string) error {
	if err := validateNames(repository, id); err != nil {
		return err
	}
	return c.Store.Delete(ctx, repositoryPath(repository, "snapshots", id))
}
