// Package destination implements sitebackup.ObjectStore for an S3 bucket, an SFTP server, a local directory and another
// peer's directory. Backup sets lie in a tree below sitebackup.RootDir, and snapshots in a Flat store.
//
// An error wraps fs.ErrNotExist only if the destination has reported that the object is missing. A disk that is not
// mounted lacks the marker, and fails all other calls, so it is never mistaken for an empty or damaged backup.
package destination

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Name returns the place of the configured destination, or sitebackup.OnSite. New credentials do not change it.
func Name(c peer.Config) string {
	switch s3, ssh, dir := c.BackupS3, c.BackupSSH, c.BackupDirectory; {
	case s3.Set():
		endpoint, _, _ := strings.Cut(s3.Endpoint, "?") // The query may contain a signature.
		return "s3:" + strings.TrimRight(endpoint, "/") + path.Join("/", s3.Bucket, s3.Prefix)
	case ssh.Set():
		return fmt.Sprintf("sftp:%s@%s:%s", ssh.User, ssh.Address, ssh.Directory)
	case dir.Path != "":
		return dir.Path + " on " + dir.Peer
	}
	return sitebackup.OnSite
}

// Open returns the configured destination, which connects on demand. It treats backupDirectory as a local directory.
func Open(c peer.Config) (sitebackup.ObjectStore, error) {
	switch s3, ssh := c.BackupS3, c.BackupSSH; {
	case s3.Set():
		const advice = "the bucket has no " + sitebackup.RootDir + " below that prefix: check backupS3.bucket and backupS3.prefix"
		root := path.Join("/", s3.Prefix, sitebackup.RootDir)[1:] + "/"
		return newStore(Name(c), &s3Backend{config: s3, setting: "backupS3", root: root}).withEmptyAdvice(advice), nil
	case ssh.Set():
		files := &fileBackend{root: path.Join(ssh.Directory, sitebackup.RootDir), connector: newSFTPPool(ssh, "backupSSH")}
		files.noParentAdvice = "the directory does not exist on the server: create it, or correct backupSSH.directory"
		return newStore(Name(c), files).withEmptyAdvice("check backupSSH.directory"), nil
	case c.BackupDirectory.Path != "":
		return Directory(c.BackupDirectory.Path), nil
	}
	return nil, errors.New("no backup destination is configured: set backupS3, backupSSH or backupDirectory in controld.yaml")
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
