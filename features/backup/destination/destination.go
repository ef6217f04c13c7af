// Package destination implements sitebackup.ObjectStore for an S3 bucket, an SFTP server, a local directory and another
// peer's directory. Backup sets lie in a tree below sitebackup.RootDir, and snapshots in a Flat store.
//
// An error wraps fs.ErrNotExist only if the destination has reported that the object is missing. A disk that is not
// mounted lacks the marker, and fails all other calls, so it is never mistaken for an empty or damaged backup.
package destination

import (
	"fmt"
	"path"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// S3Name returns the place of a bucket's backups, without any credentials.
func S3Name(c snapshotapi.S3Config) string {
	endpoint, _, _ := strings.Cut(c.Endpoint, "?") // The query may contain a signature.
	return "s3:" + strings.TrimRight(endpoint, "/") + path.Join("/", c.Bucket, c.Prefix)
}

// S3 returns the destination in a bucket, which connects on demand.
func S3(c snapshotapi.S3Config) sitebackup.ObjectStore {
	const advice = "the bucket has no " + sitebackup.RootDir + " below that prefix: check backupS3.bucket and backupS3.prefix"
	root := path.Join("/", c.Prefix, sitebackup.RootDir)[1:] + "/"
	return newStore(S3Name(c), &s3Backend{config: c, setting: "backupS3", root: root}).withEmptyAdvice(advice)
}

// SFTPName returns the place of an SFTP server's backups.
func SFTPName(c snapshotapi.SSHConfig) string {
	return fmt.Sprintf("sftp:%s@%s:%s", c.User, c.Address, c.Directory)
}

// SFTP returns the destination on an SFTP server, which connects on demand.
func SFTP(c snapshotapi.SSHConfig) sitebackup.ObjectStore {
	files := &fileBackend{root: path.Join(c.Directory, sitebackup.RootDir), connector: newSFTPPool(c, "backupSSH")}
	files.noParentAdvice = "the directory does not exist on the server: create it, or correct backupSSH.directory"
	return newStore(SFTPName(c), files).withEmptyAdvice("check backupSSH.directory")
}

// Directory returns the destination in a local directory. It never creates dir, and creates sitebackup.RootDir only to
// store the marker.
func Directory(dir string) sitebackup.ObjectStore {
	return newStore(dir, &fileBackend{
		root: path.Join(dir, sitebackup.RootDir), connector: newLocalFS(),
		noParentAdvice: "the directory does not exist: mount the disk or create the directory",
	})
}

// Remote returns the directory that another peer serves with Routes. It calls peer for each request.
func Remote(description, dir string, peer func() (hostapi.Target, error)) sitebackup.ObjectStore {
	return newStore(description, remoteBackend{routes: peerRoutes, dir: dir, peer: peer})
}
