package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	cleanupInterval = 2 * time.Second
	// creationTimeout is how long a record waits for its command to create the PVC.
	creationTimeout = 10 * time.Minute
)

// lead permits jobs during a leadership term, and deletes the records that are no longer needed.
func (m *Manager) lead(ctx context.Context, ready func()) error {
	if err := m.records.ReadIndex(ctx); err != nil {
		return err
	}
	all, err := m.List()
	expires := map[sitebackup.Claim]time.Time{}
	for _, r := range all {
		if r.Phase == sitebackup.PhaseWaiting {
			expires[r.Claim] = time.Now().Add(creationTimeout)
		} else { // The job ended with the previous term.
			err = errors.Join(err, m.update(ctx, r, func(r *sitebackup.Restore) { r.Phase, r.Progress = sitebackup.PhaseWaiting, sitebackup.Progress{} }))
		}
	}
	if err != nil {
		return err
	}
	m.mu.Lock()
	m.term, m.jobs, m.expires = ctx, map[sitebackup.Claim]*job{}, expires
	m.mu.Unlock()
	ready()
	// The interval grows with the number of records, which bounds the rate of API requests.
	for delay.Sleep(ctx, cleanupInterval+time.Duration(len(all))*20*time.Millisecond) {
		all, err = m.List()
		for _, r := range all {
			err = errors.Join(err, m.checkRecord(ctx, r.Claim))
		}
		if err != nil && ctx.Err() == nil {
			m.log.Warn("cannot check the PVCs that are being restored; retrying", "error", fmt.Sprintf("%.500s", err))
		}
	}
	return nil
}

func (m *Manager) isLeading() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.term != nil && m.term.Err() == nil
}

// setExpiry sets the time until which a record may be without its PVC. The zero time means that the PVC has been seen.
func (m *Manager) setExpiry(claim sitebackup.Claim, at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if at.IsZero() {
		delete(m.expires, claim)
	} else {
		m.expires[claim] = at
	}
}

// checkRecord deletes a record whose PVC is bound or gone.
func (m *Manager) checkRecord(ctx context.Context, name sitebackup.Claim) error {
	m.commands.Lock()
	defer m.commands.Unlock()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var r sitebackup.Restore
	if version, err := m.records.Get(recordKey(name), &r); err != nil || version.Revision == 0 {
		return err
	}
	client, err := m.client()
	if err != nil {
		return err
	}
	m.mu.Lock()
	awaitsCreation := time.Now().Before(m.expires[name]) // This is read first, because the PVC may appear after the Get.
	m.mu.Unlock()
	claim, err := client.CoreV1().PersistentVolumeClaims(name.Namespace).Get(ctx, name.Name, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	exists := err == nil && restoreclaim.Token(claim) == r.Token
	if !exists && awaitsCreation && !isStopped(r) {
		return nil
	}
	m.setExpiry(name, time.Time{})
	if exists && claim.DeletionTimestamp == nil && claim.Status.Phase != corev1.ClaimBound {
		return m.checkStorageClass(ctx, client, r, claim)
	}
	m.stopJob(name)
	return m.records.Write(ctx, map[string]any{recordKey(name): nil})
}

// checkStorageClass reports a PVC that the provisioner ignores. The class may still appear with a node's pool.
func (m *Manager) checkStorageClass(ctx context.Context, client kubernetes.Interface, r sitebackup.Restore, claim *corev1.PersistentVolumeClaim) error {
	name := volume.GetPersistentVolumeClaimClass(claim)
	problem := fmt.Sprintf("its StorageClass is missing or does not belong to %s or %s: create it, or delete the PVC and restore it with --storage-class", disks.Driver, cephapi.Driver)
	if r.Phase != sitebackup.PhaseWaiting || r.Error != "" && r.Error != problem {
		return nil
	}
	if name != "" {
		class, err := client.StorageV1().StorageClasses().Get(ctx, name, metav1.GetOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return err
		}
		if err == nil && (class.Provisioner == disks.Driver || class.Provisioner == cephapi.Driver) {
			problem = ""
		}
	}
	if r.Error == problem {
		return nil
	}
	return m.update(ctx, r, func(r *sitebackup.Restore) { r.Error = problem })
}
