package access

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
)

// Session is an open destination. It is safe for concurrent use, and needs no closing.
type Session struct {
	catalog.Catalog
	// RecoveryKeyOutdated is set if restic alone cannot open the destination with the current recovery key.
	RecoveryKeyOutdated bool

	manager *Manager
	access  sitebackup.Access
}

// Open reads the destination's marker. Any peer gets ReadOnly access, and only the leader of the owning cluster gets more.
func (m *Manager) Open(ctx context.Context, a sitebackup.Access) (*Session, error) {
	if m.unavailable != nil {
		return nil, m.unavailable
	}
	if a != sitebackup.ReadOnly {
		if err := m.prepareWriting(ctx); err != nil {
			return nil, err
		}
	}
	marker, err := catalog.ReadMarkerOrCopy(ctx, m.store)
	if err != nil {
		return nil, err
	}
	keys, err := loadKeyring(m.peer)
	if err != nil {
		return nil, err
	}
	password, err := keys.password(marker)
	if err != nil {
		return nil, err
	}
	s := m.newSession(password, a)
	hasKey, err := s.HasRecoveryKey(ctx)
	if err != nil {
		return nil, err
	}
	s.RecoveryKeyOutdated = !hasKey || !slices.Contains(keys.document.Recovery, marker.RecoveryKey)
	return s, nil
}

func (m *Manager) newSession(password sitebackup.Secret, a sitebackup.Access) *Session {
	return &Session{Catalog: catalog.Catalog{Store: m.store, Password: password}, manager: m, access: a}
}

// Restic returns a repository for restic on this peer, with the session's access.
func (s *Session) Restic(repository string) restic.Repository {
	m := s.manager
	return restic.Repository{Program: m.program, Handler: m.gateway.Handler(repository, s.access), Password: s.PasswordOf(repository), TempDir: m.tempDir()}
}

// RunJob sets a job's gateway and passwords, and runs it on a node. The node reaches the job's repositories until RunJob
// returns.
func (s *Session) RunJob(ctx context.Context, node string, job sitebackup.Job, progress func(sitebackup.Progress)) ([]sitebackup.VolumeResult, error) {
	p := s.manager.peer
	nodes, synced := p.SyncedNodes()
	if !synced {
		return nil, errors.New("this peer's Kubernetes API is not ready yet: see `controld status`")
	}
	i := slices.IndexFunc(nodes, func(n *corev1.Node) bool { return n.Name == node })
	if i < 0 {
		return nil, fmt.Errorf("node %s is not in the cluster", node)
	}
	repositories, a, err := s.addPasswords(&job)
	if err != nil {
		return nil, err
	}
	for _, repository := range repositories {
		revoke := s.manager.gateway.Grant(node, repository, a)
		defer revoke()
	}
	job.Gateway = "https://" + hostport.Join(p.Identity.Address, p.Config.APIPort)
	if job.Driver != cephapi.Driver {
		return runNodeJob(ctx, p.NodeTarget(nodes[i]), job, progress)
	}
	var results []sitebackup.VolumeResult
	err = s.manager.Ceph.RunJob(ctx, node, job, func() (err error) {
		results, err = runNodeJob(ctx, p.NodeTarget(nodes[i]), job, progress)
		return err
	})
	return results, err
}

// addPasswords replaces the parts of a job with copies that have the passwords, and returns what the node must reach.
func (s *Session) addPasswords(job *sitebackup.Job) (repositories []string, a sitebackup.Access, err error) {
	if job.Restore != nil {
		restore := *job.Restore
		restore.Password = s.PasswordOf(restore.Data.Repository)
		job.Restore, repositories, a = &restore, []string{restore.Data.Repository}, sitebackup.ReadOnly
	} else if job.Backup != nil {
		backup := *job.Backup
		backup.Volumes = slices.Clone(backup.Volumes)
		for i, v := range backup.Volumes {
			backup.Volumes[i].Password = s.PasswordOf(v.Repository)
			repositories = append(repositories, v.Repository)
		}
		job.Backup, a = &backup, sitebackup.AppendOnly
	}
	switch {
	case a > s.access:
		err = errors.New("the backup destination was opened only for reading")
	case slices.ContainsFunc(repositories, catalog.IsSite):
		err = errors.New("a node may not use the site repository")
	}
	return repositories, a, err
}
