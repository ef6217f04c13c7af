package cis

import (
	"context"
	"path/filepath"
	"slices"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/security/kubeconfig"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Service connects `controld audit cis` to a running peer. PeerInspector describes its functions.
type Service struct {
	*feature.Peer
	LeaderTasks      func() []peer.DutyStatus
	ControllerConfig func(name string) (*rest.Config, error)
}

// Feature serves the operator and the other peers.
func (s Service) Feature() feature.Feature {
	return feature.Feature{Routes: []hostapi.Handler{
		hostapi.Handle(PeerRoute, hostapi.NoRequest(s.inspect)),
		hostapi.Handle(securityapi.AuditCISRoute, hostapi.NoRequest(s.audit)),
	}}
}

func (s Service) audit(ctx context.Context) (securityapi.AuditReport, error) {
	client, _, pods, err := s.API.CachedNodesAndPods()
	if err != nil {
		return securityapi.AuditReport{}, err
	}
	auditor := Auditor{PKI: s.PKI, Client: client, Pods: pods, Peers: map[string][]string{}}
	for _, member := range s.Raft.Members() {
		auditor.Peers[member.Name] = member.APIURLs
	}
	return auditor.Run(ctx)
}

func (s Service) inspect(ctx context.Context) (*PeerState, error) {
	client, err := s.API.Client()
	if err != nil {
		return nil, err
	}
	options, err := s.API.EffectiveOptions(ctx)
	if err != nil {
		return nil, err
	}
	inspector := PeerInspector{
		StateDir: s.Config.StateDir, PKI: s.PKI, Kubeconfigs: []string{peer.AdminKubeconfig, kubeconfig.BreakGlassPath}, ConfigFiles: s.configFiles(),
		Address: s.Identity.Address, APIPort: s.Config.APIPort, EtcdPort: s.Config.EtcdPort, RaftPort: s.Config.PeerPort,
		Store: s.Store, Client: client, Options: options, LeaderTasks: s.LeaderTasks, ControllerConfig: s.ControllerConfig,
	}
	return inspector.Inspect(ctx)
}

// configFiles returns the files that are in effect, and those that controld.yaml names, which a reload would take.
func (s Service) configFiles() []string {
	current, _ := s.CurrentConfig()
	paths := append(namedFiles(current), filepath.Dir(peer.DefaultConfigPath), peer.DefaultConfigPath)
	if written, err := peer.LoadConfig(peer.DefaultConfigPath); err == nil { // The status reports an invalid file.
		paths = append(paths, namedFiles(written)...)
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// namedFiles returns an empty path for each file that is not configured.
func namedFiles(c peer.Config) []string {
	return []string{
		c.AuditPolicy, c.AuditWebhook, c.EncryptionConfig,
		c.AuthenticationConfig, c.AuthenticationWebhook, c.AuthorizationConfig, c.AdmissionConfig, c.SchedulerConfig,
		c.SnapshotS3.CAFile, c.SnapshotS3.AccessKeyFile, c.SnapshotS3.SecretKeyFile, c.SnapshotSSH.KeyFile,
		c.BackupS3.CAFile, c.BackupS3.AccessKeyFile, c.BackupS3.SecretKeyFile, c.BackupSSH.KeyFile,
		c.LDAP.CAFile, c.LDAP.BindPasswordFile,
		c.NotifyMail.CAFile, c.NotifyMail.PasswordFile, c.NotifyWebhook.CAFile, c.NotifyWebhook.URLFile, c.NotifySyslog.CAFile,
	}
}
