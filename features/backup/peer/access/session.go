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
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/features/backup/onsite"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
)

// Session is an open destination, which it keeps when the settings change. It is safe for concurrent use, and needs no closing.
type Session struct {
	catalog.Catalog
	// Destination is the result of destination.Name.
	Destination string
	// RecoveryKeyOutdated is set if restic alone cannot open the destination with the current recovery key.
	RecoveryKeyOutdated bool
	// Handovers differs between two sessions if another cluster has owned the destination in between.
	Handovers int
	// Copies is set for the on-site backups. Budget is set too if OpenForBackup has opened them.
	Copies *Copies
	Budget *onsite.Budget

	connection *connection
	manager    *Manager
	gateway    *gateway.Gateway
	access     sitebackup.Access
}

// Open reads the current destination's marker. Any peer gets ReadOnly access, and only the leader of the owning cluster gets more.
func (m *Manager) Open(ctx context.Context, a sitebackup.Access) (*Session, error) {
	c, err := m.resolve(ctx, false)
	if err != nil {
		return nil, err
	}
	return m.open(ctx, c, a)
}

// OpenForBackup is Open with ReadWrite access. It starts the on-site backups if necessary, and limits their size.
func (m *Manager) OpenForBackup(ctx context.Context) (*Session, error) {
	c, err := m.resolve(ctx, true)
	if err != nil {
		return nil, err
	}
	var budget *onsite.Budget
	if c.copies != nil {
		if budget, err = c.copies.limit(ctx); err != nil {
			return nil, err
		}
		c.store = m.guard(budget)
	}
	s, err := m.open(ctx, c, sitebackup.ReadWrite)
	if err != nil {
		return nil, err
	}
	s.Budget = budget
	return s, nil
}

// Reopen opens the session's destination again. For the on-site backups, it stays with the same primary copy.
func (s *Session) Reopen(ctx context.Context) (*Session, error) {
	return s.manager.open(ctx, s.connection, s.access)
}

func (m *Manager) open(ctx context.Context, c *connection, a sitebackup.Access) (*Session, error) {
	if a != sitebackup.ReadOnly {
		if err := m.prepareWriting(ctx, c); err != nil {
			return nil, err
		}
	}
	marker, err := catalog.ReadMarkerOrCopy(ctx, c.store)
	if err != nil {
		return nil, err
	}
	keys, err := loadKeyring(m.peer)
	if err != nil {
		return nil, err
	}
	password, err := c.password(keys, marker)
	if err != nil {
		return nil, err
	}
	if c.copies != nil && c.copies.password == "" {
		c.copies.password = password
	}
	s := m.newSession(c, password, a)
	s.Handovers, s.OwnClusters = marker.Handovers, lineageOf(m.cluster).ownClusters(marker)
	if c.copies != nil && marker.RecoveryKey == "" { // Only `controld backup init` has the key.
		return s, nil
	}
	hasKey, err := s.HasRecoveryKey(ctx)
	if err != nil {
		return nil, err
	}
	s.RecoveryKeyOutdated = !hasKey || !slices.Contains(keys.document.Recovery, marker.RecoveryKey)
	return s, nil
}

func (m *Manager) newSession(c *connection, password sitebackup.Secret, a sitebackup.Access) *Session {
	return &Session{
		Catalog: catalog.Catalog{Store: c.store, Password: password}, Destination: c.name,
		Copies: c.copies, connection: c, manager: m, gateway: m.gateway.For(c.store), access: a,
	}
}

// Restic returns a repository for restic on this peer, with the session's access.
func (s *Session) Restic(repository string) restic.Repository {
	m := s.manager
	return restic.Repository{Program: m.program, Handler: s.gateway.Handler(repository, s.access), Password: s.PasswordOf(repository), TempDir: m.tempDir()}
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
		revoke, err := s.gateway.Grant(node, repository, a)
		if err != nil {
			return nil, err
		}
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
