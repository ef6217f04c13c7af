package catalog

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// Site is the base name of the site repository. A repository's name is its base name and its generation.
const Site = "site"

// VolumeBase returns the base name of the repository for the PVC with the given UID.
func VolumeBase(uid string) string { return "pvc-" + uid }

// IsSite reports whether a repository is a generation of the site repository.
func IsSite(repository string) bool {
	base, _ := splitName(repository)
	return base == Site
}

var repositoryPattern = regexp.MustCompile(`^(site|pvc-[A-Za-z0-9-]+)-([1-9][0-9]{0,8})$`)

// splitName returns generation 0 for a name that Writable cannot have chosen.
func splitName(repository string) (base string, generation int) {
	match := repositoryPattern.FindStringSubmatch(repository)
	if match == nil {
		return "", 0
	}
	generation, _ = strconv.Atoi(match[2]) // The pattern admits only numbers.
	return match[1], generation
}

func joinName(base string, generation int) string { return base + "-" + strconv.Itoa(generation) }

// newestGeneration avoids listing all pack files: each generation after the first starts with an empty check.
func (c Catalog) newestGeneration(ctx context.Context, base string) (int, error) {
	repositories, err := c.names(ctx, sitebackup.ChecksDir, ".json")
	newest := 1
	for _, repository := range repositories {
		if b, generation := splitName(repository); b == base {
			newest = max(newest, generation)
		}
	}
	return newest, err
}

// Writable returns the repository for the next backup, and whether restic must create it. If the newest generation is
// damaged, it starts another. A new site repository inherits the keys of the previous one if they are intact.
func (c Catalog) Writable(ctx context.Context, base string) (repository string, needsInit bool, err error) {
	if err := validateNames(base); err != nil {
		return "", false, err
	}
	generation, err := c.newestGeneration(ctx, base)
	for err == nil {
		repository = joinName(base, generation)
		var exists, damaged bool
		switch exists, damaged, err = c.prepare(ctx, repository); {
		case err != nil:
		case damaged:
			generation++
			err = c.WriteCheck(ctx, joinName(base, generation), sitebackup.Check{})
		case !exists && base == Site && generation > 1:
			exists, err = c.copyKeys(ctx, joinName(base, generation-1), repository)
			return repository, !exists, err
		default:
			return repository, !exists, nil
		}
	}
	return "", false, err
}

// prepare deletes the keys that an interrupted creation has left. It records data without a config as damage.
func (c Catalog) prepare(ctx context.Context, repository string) (exists, damaged bool, err error) {
	if check, err := c.readCheck(ctx, repository); err != nil || check.Damage != "" {
		return false, true, err
	}
	if _, err := c.Store.Stat(ctx, repositoryPath(repository, "config")); !errors.Is(err, fs.ErrNotExist) {
		return true, false, err
	}
	objects, err := c.objects(ctx, repository)
	if err != nil {
		return false, false, err
	}
	if slices.ContainsFunc(objects, func(name string) bool { return path.Dir(name) != repositoryPath(repository, "keys") }) {
		return false, true, c.WriteCheck(ctx, repository, sitebackup.Check{Time: time.Now(), Damage: "the repository's config file is missing"})
	}
	return false, false, c.deleteAll(ctx, objects)
}

// siteKeys is the number of keys in a site repository: one for the site password, and one for the recovery key.
const siteKeys = 2

func (c Catalog) copyKeys(ctx context.Context, from, to string) (copied bool, err error) {
	// The config is the only file that is not named by its hash, so only restic's message shows that it is damaged.
	if check, err := c.readCheck(ctx, from); err != nil || strings.Contains(check.Damage, "config") {
		return false, err
	}
	keys, err := c.intactKeys(ctx, from)
	if err != nil || len(keys) < siteKeys {
		return false, err
	}
	config, err := c.read(ctx, repositoryPath(from, "config"))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	for id, key := range keys {
		if err := c.write(ctx, repositoryPath(to, "keys", id), key); err != nil {
			return false, err
		}
	}
	return true, c.write(ctx, repositoryPath(to, "config"), config)
}

func (c Catalog) intactKeys(ctx context.Context, repository string) (map[string][]byte, error) {
	ids, err := c.names(ctx, repositoryPath(repository, "keys"), "")
	if err != nil {
		return nil, err
	}
	keys := map[string][]byte{}
	for _, id := range ids {
		key, err := c.read(ctx, repositoryPath(repository, "keys", id))
		if err != nil {
			return nil, err
		}
		if fmt.Sprintf("%x", sha256.Sum256(key)) == id {
			keys[id] = key
		}
	}
	return keys, nil
}

// HasRecoveryKey reports whether the newest site repository has an intact key for a second password.
func (c Catalog) HasRecoveryKey(ctx context.Context) (bool, error) {
	generation, err := c.newestGeneration(ctx, Site)
	if err != nil {
		return false, err
	}
	keys, err := c.intactKeys(ctx, joinName(Site, generation))
	return len(keys) >= siteKeys, err
}
