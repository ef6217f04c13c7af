package restore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// Start stores a record for each target, on the leader. It checks all targets before it stores the first.
func (m *Manager) Start(ctx context.Context, request sitebackup.RestoreRequest) (started []sitebackup.Restore, err error) {
	if m.peer.Identity.Alone {
		return nil, peer.ErrDrill
	}
	err = m.sets.withSet(ctx, request.Set, func(set sitebackup.SetInfo) error {
		m.commands.Lock()
		defer m.commands.Unlock()
		if !m.isLeading() {
			return errors.New("the leader is changing: run the command again")
		}
		var changed []sitebackup.Restore
		for _, target := range request.Targets {
			r, isActive, err := m.recordFor(ctx, set.Set, target)
			if err != nil {
				return err
			}
			if started = append(started, r); !isActive {
				changed = append(changed, r)
			}
		}
		for _, r := range changed {
			m.stopJob(r.Claim)
			if err := m.records.Write(ctx, map[string]any{recordKey(r.Claim): r}); err != nil {
				return err
			}
			m.setExpiry(r.Claim, time.Now().Add(creationTimeout))
		}
		return nil
	})
	return started, err
}

// recordFor returns the record of a target, and whether that restore is already under way. An existing PVC is accepted
// only if it waits for this data, or for a restore that has no record.
func (m *Manager) recordFor(ctx context.Context, set sitebackup.Set, target sitebackup.RestoreTarget) (r sitebackup.Restore, isActive bool, err error) {
	to := target.To
	if len(validation.IsDNS1123Label(to.Namespace))+len(validation.IsDNS1123Subdomain(to.Name)) > 0 {
		return r, false, fmt.Errorf("%q is not a valid name for a PVC", to.Key())
	}
	r = sitebackup.Restore{Claim: to, Token: strings.ToLower(rand.Text()), Set: set.ID, Phase: sitebackup.PhaseWaiting, SizeBytes: target.SizeBytes}
	r.SectorBytes = target.SectorBytes
	if r.Source, err = restoreclaim.SavedVolume(set, target.From); err != nil {
		return r, false, err
	}
	if err := r.CheckSize(); err != nil {
		return r, false, err
	}
	client, err := m.client()
	if err != nil {
		return r, false, err
	}
	claim, err := client.CoreV1().PersistentVolumeClaims(to.Namespace).Get(ctx, to.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return r, false, nil
	}
	if err != nil {
		return r, false, fmt.Errorf("read PVC %s: %w", to.Key(), err)
	}
	if err := restoreclaim.CheckTarget(claim, r.Source); err != nil {
		return r, false, err
	}
	r.Token = restoreclaim.Token(claim)
	var stored sitebackup.Restore
	switch _, err := m.records.Get(recordKey(to), &stored); {
	case err != nil, stored.Token != r.Token:
		return r, false, err
	case stored.Source.Data != r.Source.Data: // Its volume may already have that data.
		return r, false, fmt.Errorf("PVC %s already exists and is being restored from PVC %s of set %s: repeat that restore, or delete the PVC first", to.Key(), stored.Source.Name, stored.Set)
	}
	r.SizeBytes, r.SectorBytes = cmp.Or(r.SizeBytes, stored.SizeBytes), cmp.Or(r.SectorBytes, stored.SectorBytes)
	isChanged := r.SizeBytes != stored.SizeBytes || r.SectorBytes != stored.SectorBytes
	if isStopped(stored) || isChanged && stored.Phase != sitebackup.PhaseSucceeded {
		return r, false, nil
	}
	return stored, true, nil
}

// cancel stops all restores. Their PVCs stay Pending.
func (m *Manager) cancel(ctx context.Context) ([]sitebackup.Claim, error) {
	m.commands.Lock()
	defer m.commands.Unlock()
	all, err := m.List()
	cancelled := []sitebackup.Claim{}
	for _, r := range all {
		if isStopped(r) || r.Phase == sitebackup.PhaseSucceeded {
			continue
		}
		err := m.update(ctx, r, func(r *sitebackup.Restore) {
			r.Phase, r.Progress, r.Error = sitebackup.PhaseCancelled, sitebackup.Progress{}, "run the restore again, or delete the PVC"
		})
		if err != nil {
			return nil, err
		}
		m.stopJob(r.Claim)
		cancelled = append(cancelled, r.Claim)
	}
	return cancelled, err
}
