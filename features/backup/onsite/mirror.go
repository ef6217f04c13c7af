package onsite

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
)

const parallelTransfers = 4

// Mirror makes one copy equal to another. Nothing else may change the sets or the repositories meanwhile.
type Mirror struct {
	From, To sitebackup.ObjectStore
	// Password authenticates the manifests.
	Password sitebackup.Secret
	// Throttle, if it is set, limits the bandwidth.
	Throttle func(context.Context, io.Reader) io.Reader
}

// Sync can be interrupted and repeated at any point. It keeps the files that only the source has lost, and copies no file
// that is damaged there.
func (m Mirror) Sync(ctx context.Context) error {
	sets, err := catalog.Catalog{Store: m.From, Password: m.Password}.Sets(ctx)
	if err != nil {
		return err
	}
	source, err := list(ctx, m.From, "")
	if err != nil {
		return err
	}
	if !source.has(sitebackup.MarkerObject) {
		return fmt.Errorf("%s: %w", m.From, catalog.ErrNotInitialized)
	}
	target, err := list(ctx, m.To, "")
	if err != nil {
		return err
	}
	if len(target) > 0 {
		if err := m.To.RemovePartial(ctx); err != nil {
			return err
		}
	}
	differing, err := m.differences(ctx, source, target)
	if err != nil {
		return err
	}
	wanted, early, late := plan(source, target, differing, sets)
	if err := removeAll(ctx, m.To, early); err != nil {
		return err
	}
	if err := m.copyAll(ctx, wanted, source, target, sets); err != nil {
		return err
	}
	return removeAll(ctx, m.To, late)
}

// differences returns the objects of the source that the target lacks, or has with another content.
func (m Mirror) differences(ctx context.Context, source, target listing) (names []string, _ error) {
	for _, name := range slices.Sorted(maps.Keys(source)) {
		equal := target.has(name) && target[name] == source[name]
		if equal && !isNamedByHash(name) {
			from, fromErr := m.hashOf(ctx, m.From, name)
			to, toErr := m.hashOf(ctx, m.To, name)
			if err := errors.Join(fromErr, toErr); err != nil {
				return nil, err
			}
			equal = from == to
		}
		if !equal {
			names = append(names, name)
		}
	}
	return names, nil
}

func (m Mirror) hashOf(ctx context.Context, s sitebackup.ObjectStore, name string) (string, error) {
	r, err := s.Get(ctx, name, 0, 0)
	if err != nil {
		return "", err
	}
	defer r.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, m.throttled(ctx, r))
	return hex.EncodeToString(hash.Sum(nil)), err
}

// byKind groups the names in the order in which they are added.
func byKind(names []string) (groups [kindManifest + 1][]string) {
	for _, name := range names {
		groups[kindOf(name)] = append(groups[kindOf(name)], name)
	}
	return groups
}

func inParallel(ctx context.Context, limit int, names []string, do func(context.Context, string) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(limit)
	for _, name := range names {
		group.Go(func() error { return do(ctx, name) })
	}
	return group.Wait()
}

func removeAll(ctx context.Context, s sitebackup.ObjectStore, names []string) error {
	groups := byKind(names)
	for _, group := range slices.Backward(groups[:]) {
		if err := inParallel(ctx, parallelTransfers, group, s.Delete); err != nil {
			return err
		}
	}
	return nil
}

// erase removes the marker last, so that the remains of an interrupted call are found.
func erase(ctx context.Context, s sitebackup.ObjectStore) error {
	objects, err := list(ctx, s, "")
	if err != nil {
		return err
	}
	if err := s.RemovePartial(ctx); err != nil {
		return err
	}
	return removeAll(ctx, s, append(slices.Collect(maps.Keys(objects)), sitebackup.ReserveObject))
}

// copyAll adds the manifests one by one, so that a copy that has a set also has the older ones.
func (m Mirror) copyAll(ctx context.Context, names []string, source, target listing, sets []sitebackup.SetInfo) error {
	damaged := map[string]bool{}
	for _, set := range sets {
		for repository := range set.Damage {
			damaged[repository] = true
		}
	}
	for k, group := range byKind(names) {
		limit := parallelTransfers
		if kind(k) == kindManifest {
			limit = 1
		}
		err := inParallel(ctx, limit, group, func(ctx context.Context, name string) error {
			err := m.copy(ctx, name, source[name])
			if _, repository := classify(name); errors.Is(err, gateway.ErrChecksum) && (damaged[repository] || target.has(name)) {
				return nil // The damage is known or is not in the target, and must not keep later sets from being copied.
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (m Mirror) copy(ctx context.Context, name string, size int64) error {
	object, err := m.From.Get(ctx, name, 0, 0)
	if err != nil {
		return err
	}
	defer object.Close()
	if !isNamedByHash(name) { // The marker and the pins can change during a run.
		content, err := io.ReadAll(io.LimitReader(object, 2*size+1<<20))
		if err != nil {
			return err
		}
		return m.To.Put(ctx, name, bytes.NewReader(content), int64(len(content)))
	}
	err = m.To.Put(ctx, name, gateway.Verifying(m.throttled(ctx, object), path.Base(name)), size)
	if errors.Is(err, gateway.ErrChecksum) {
		return fmt.Errorf("%s at %s is damaged: run `controld backup verify`: %w", name, m.From, err)
	}
	return err
}

func (m Mirror) throttled(ctx context.Context, r io.Reader) io.Reader {
	if m.Throttle == nil {
		return r
	}
	return m.Throttle(ctx, r)
}

// SyncPins is Sync for the pins alone. It may run beside a backup.
func (m Mirror) SyncPins(ctx context.Context) error {
	source, fromErr := list(ctx, m.From, sitebackup.PinsDir)
	target, toErr := list(ctx, m.To, sitebackup.PinsDir)
	if err := errors.Join(fromErr, toErr); err != nil {
		return err
	}
	added := slices.DeleteFunc(slices.Collect(maps.Keys(source)), target.has)
	removed := slices.DeleteFunc(slices.Collect(maps.Keys(target)), source.has)
	return errors.Join(m.copyAll(ctx, added, source, target, nil), removeAll(ctx, m.To, removed))
}

// Repair reads some repositories of the target back, and takes each file that is damaged or missing from the source.
func (m Mirror) Repair(ctx context.Context, repositories []string) (repaired int, errs error) {
	for _, repository := range repositories {
		dir := path.Join(sitebackup.RepositoriesDir, repository)
		source, fromErr := list(ctx, m.From, dir)
		target, toErr := list(ctx, m.To, dir)
		if err := errors.Join(fromErr, toErr); err != nil {
			return repaired, err
		}
		wanted, err := m.differences(ctx, source, target)
		if err != nil {
			return repaired, err
		}
		for name := range source {
			if !isNamedByHash(name) || slices.Contains(wanted, name) {
				continue
			}
			hash, err := m.hashOf(ctx, m.To, name)
			if ctx.Err() != nil {
				return repaired, context.Cause(ctx)
			}
			if err != nil || hash != path.Base(name) {
				wanted = append(wanted, name)
			}
		}
		if err := m.copyAll(ctx, wanted, source, nil, nil); err != nil {
			errs = errors.Join(errs, fmt.Errorf("repair repository %s at %s: %w", repository, m.To, err))
		} else {
			repaired += len(wanted)
		}
	}
	return repaired, errs
}
