package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/opencontainers/go-digest"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/supply"
)

// Site reads the cluster that is backed up.
type Site struct {
	*feature.Peer
	Supply *supply.Replicator
	// Origin describes a cluster snapshot that is taken now.
	Origin func() etcddb.Origin
	// ConfigPath is this peer's configuration file. It may be empty.
	ConfigPath string
	// Holds is shared with the provisioner.
	Holds *Holds
}

func (s Site) nodesAndPods() (inventory, error) {
	_, nodes, pods, err := s.API.CachedNodesAndPods()
	return inventory{nodes: nodesByName(nodes), pods: pods}, err
}

func nodesByName(nodes []*corev1.Node) map[string]*corev1.Node {
	byName := map[string]*corev1.Node{}
	for _, node := range nodes {
		byName[node.Name] = node
	}
	return byName
}

func (s Site) inventory(ctx context.Context) (inventory, error) {
	kube, nodes, pods, err := s.API.CachedNodesAndPods()
	if err != nil {
		return inventory{}, err
	}
	// The PVs are read after the PVCs, so that a PVC that was just bound does not appear to have lost its PV.
	claims, err := kube.CoreV1().PersistentVolumeClaims("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return inventory{}, fmt.Errorf("list the volumes: %w", err)
	}
	pvs, err := kube.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return inventory{}, fmt.Errorf("list the volumes: %w", err)
	}
	namespaces, err := kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{})
	if err != nil {
		return inventory{}, fmt.Errorf("list the volumes: %w", err)
	}
	in := inventory{claims: claims.Items, pods: pods, pvs: map[string]*corev1.PersistentVolume{}, namespaces: map[string]metav1.ObjectMeta{}, nodes: nodesByName(nodes)}
	for i := range pvs.Items {
		in.pvs[pvs.Items[i].Name] = &pvs.Items[i]
	}
	for _, namespace := range namespaces.Items {
		in.namespaces[namespace.Name] = namespace.ObjectMeta
	}
	return in, nil
}

// hasClaims reports whether the cluster may have a PVC. It is cheaper than the inventory.
func (s Site) hasClaims() bool {
	const prefix = "/registry/persistentvolumeclaims"
	r, err := s.Store.Range(&pb.RangeRequest{Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0"), CountOnly: true})
	return err != nil || r.Count > 0
}

func (s Site) claimUID(ctx context.Context, claim sitebackup.Claim) (string, error) {
	kube, err := s.API.Client()
	if err != nil {
		return "", err
	}
	current, err := kube.CoreV1().PersistentVolumeClaims(claim.Namespace).Get(ctx, claim.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return string(current.UID), nil
}

func (s Site) stageState(ctx context.Context, dir string, withSupply bool) ([]string, error) {
	blobs := filepath.Join(dir, sitebackup.SiteSupplyPath)
	if err := os.MkdirAll(blobs, 0o700); err != nil {
		return nil, err
	}
	for ctx.Err() == nil { // The snapshot counts only if the supply has not changed since its blobs were staged.
		if err := s.Records.ReadIndex(ctx); err != nil {
			return nil, err
		}
		before, err := s.Supply.Catalog()
		if err != nil {
			return nil, err
		}
		var missing []string
		var supplyErr error
		if withSupply {
			missing, supplyErr = s.stageSupply(ctx, before, blobs)
		}
		origin := s.Origin()
		origin.Taken = origin.Taken.UTC().Truncate(time.Second)
		snapshot := etcddb.Capture(s.Store)
		after, err := s.Supply.Catalog()
		if err != nil {
			snapshot.Close()
			return missing, err
		}
		if after != before { // The change may also be the cause of supplyErr.
			snapshot.Close()
			continue
		}
		defer snapshot.Close()
		if supplyErr != nil {
			return missing, supplyErr
		}
		if err := checkSpace(dir, snapshot.Size()+snapshot.Size()/4); err != nil {
			return missing, err
		}
		return missing, etcddb.Write(filepath.Join(dir, sitebackup.SiteSnapshotPath), snapshot, origin)
	}
	return nil, ctx.Err()
}

var errBlobUnavailable = errors.New("a blob is unavailable")

func (s Site) stageSupply(ctx context.Context, c *supply.Catalog, dir string) (missing []string, _ error) {
	for _, item := range c.Items {
		for d := range item.Blobs {
			if err := s.stageBlob(ctx, d, dir); errors.Is(err, errBlobUnavailable) && ctx.Err() == nil {
				s.Log.Warn("cannot back up an item of the supply", "item", item.Name, "error", err)
				missing = append(missing, item.Name)
			} else if err != nil {
				return nil, fmt.Errorf("back up %s from the supply: %w", item.Name, err)
			}
		}
	}
	slices.Sort(missing)
	return slices.Compact(missing), nil
}

func (s Site) stageBlob(ctx context.Context, d digest.Digest, dir string) error {
	name := filepath.Join(d.Algorithm().String(), d.Encoded())
	target := filepath.Join(dir, name)
	if _, err := os.Stat(target); err == nil {
		return nil
	}
	blob, err := s.Supply.Open(ctx, d) // This fetches a blob that only other peers have.
	if err != nil {
		return fmt.Errorf("%w: %w", errBlobUnavailable, err)
	}
	defer blob.Close()
	if err := os.MkdirAll(filepath.Dir(target), 0o700); err != nil {
		return err
	}
	if os.Link(filepath.Join(s.Config.StateDir, "supply", name), target) == nil {
		return nil
	}
	// The supply is on a file system of its own.
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := checkSpace(dir, blob.Size()); err != nil {
		return err
	}
	return createFile(target, 0o600, blob)
}

// checkSpace keeps a backup from filling the disk of the store.
func checkSpace(dir string, need int64) error {
	const reserved = 1 << 30
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return fmt.Errorf("read the free space of %s: %w", dir, err)
	}
	if free := int64(stat.Bavail) * stat.Bsize; free < need+reserved {
		return fmt.Errorf("%s on the leader has %d MiB free, but the backup needs %d MiB and leaves %d MiB for the store: free some space there", dir, free>>20, need>>20+1, reserved>>20)
	}
	return nil
}

// createFile never replaces a file, and leaves none behind if it fails.
func createFile(name string, mode fs.FileMode, content io.Reader) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err = errors.Join(err, f.Chmod(mode), f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}
