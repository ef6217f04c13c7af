package peer

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	changesPrefix = "/tripod/storage/changes/"
	// failureRetention is how long `controld status` lists a failure that no command has reported.
	failureRetention = 24 * time.Hour
)

// ChangeStore admits and stores the changes of Ceph's hosts and disks.
type ChangeStore struct {
	Records    records.Store
	Operations *operations.Registry
	ClusterID  func() uint64
	// UpgradePlan returns the version of the upgrade plan.
	UpgradePlan func() (records.Version, error)
}

// stored returns the changes of this cluster, and the keys of those that a restore has voided. It ignores later formats.
func (s ChangeStore) stored() (changes []Change, void []string, _ error) {
	all, err := records.List[json.RawMessage](s.Records, changesPrefix)
	if err != nil {
		return nil, nil, err
	}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		var header struct {
			Format int `json:"format"`
		}
		if err := json.Unmarshal(all[id], &header); err != nil || header.Format != changeFormat {
			continue
		}
		c, err := s.get(id)
		switch {
		case err != nil:
			return nil, nil, err
		case c.version.Revision == 0: // It has just been deleted.
		case c.Cluster != s.ClusterID():
			void = append(void, c.version.Key)
		default:
			changes = append(changes, c)
		}
	}
	return changes, void, nil
}

// get returns a change whose revision is 0 if it does not exist.
func (s ChangeStore) get(id string) (Change, error) {
	var c Change
	version, err := s.Records.Get(changesPrefix+id, &c)
	c.version = version
	return c, err
}

// checked shows an interrupted change as failed, even if no leader has stored that.
func (s ChangeStore) checked(c Change) (Change, error) {
	plan, err := s.UpgradePlan()
	if err != nil {
		return c, err
	}
	return c.checkInterruption(time.Now(), plan.Revision), nil
}

// list is like stored, but applies checked.
func (s ChangeStore) list() (changes []Change, void []string, _ error) {
	changes, void, err := s.stored()
	if err != nil {
		return nil, nil, err
	}
	for i := range changes {
		if changes[i], err = s.checked(changes[i]); err != nil {
			return nil, nil, err
		}
	}
	return changes, void, nil
}

// save stores c unless the record has changed since c was read.
func (s ChangeStore) save(ctx context.Context, c Change) error {
	c.Updated = time.Now()
	return s.Records.Write(ctx, map[string]any{c.version.Key: c}, c.version)
}

// findUnfinished returns the ID of the unfinished change with the same request, or "". It fails if another one excludes the request.
func (s ChangeStore) findUnfinished(request ChangeRequest) (id string, _ error) {
	all, _, err := s.list()
	if err != nil {
		return "", err
	}
	all = slices.DeleteFunc(all, Change.isFinished)
	if i := slices.IndexFunc(all, func(c Change) bool { return c.Request.equal(request) }); i >= 0 {
		return all[i].ID, nil
	}
	if i := slices.IndexFunc(all, func(c Change) bool { return c.excludes(request) }); i >= 0 {
		return "", fmt.Errorf("another `controld storage` command is %s: try again when it has finished (see `controld status`)", all[i].Request)
	}
	return "", nil
}

// Begin admits and stores a change, and returns its ID. If the same request is under way, it returns the ID of that change.
func (s ChangeStore) Begin(ctx context.Context, c Change) (id string, _ error) {
	plan, err := s.UpgradePlan() // A rollback needs no admission, so the plan is read before the check for one.
	if err != nil {
		return "", err
	}
	err = s.Operations.Admit(ctx, operation.StorageChange, func(ctx context.Context) error {
		id, err = s.storeNew(ctx, c, plan)
		return err
	})
	return id, err
}

// storeNew also deletes the records that nobody needs any more.
func (s ChangeStore) storeNew(ctx context.Context, c Change, plan records.Version) (id string, _ error) {
	if id, err := s.findUnfinished(c.Request); err != nil || id != "" {
		return id, err
	}
	all, obsolete, err := s.list()
	if err != nil {
		return "", err
	}
	for _, old := range all {
		if old.isFinished() && (!old.awaitsReport() || old.Request.String() == c.Request.String()) {
			obsolete = append(obsolete, old.version.Key)
		}
	}
	c.Format, c.Cluster, c.ID, c.UpgradePlan = changeFormat, s.ClusterID(), rand.Text(), plan.Revision
	c.Phase, c.Updated = c.Request.firstPhase(), time.Now()
	values := map[string]any{changesPrefix + c.ID: c}
	for _, key := range obsolete {
		values[key] = nil
	}
	if err := s.Records.Write(ctx, values, plan); err != nil {
		return "", err
	}
	return c.ID, nil
}

func (c Change) awaitsReport() bool { return !c.Reported && time.Since(c.Updated) < failureRetention }

// Unfinished is the operations.Source of the changes. It includes those that have failed while no command followed them.
func (s ChangeStore) Unfinished(context.Context) ([]operation.Status, error) {
	all, _, err := s.list()
	if err != nil {
		return nil, err
	}
	var found []operation.Status
	for _, c := range all {
		if !c.isFinished() || c.Phase == phaseFailed && c.awaitsReport() {
			found = append(found, c.status())
		}
	}
	return found, nil
}
