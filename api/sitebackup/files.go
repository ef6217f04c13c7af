package sitebackup

import (
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes that read the files of a set's volume. Like SnapshotRoute, they are forwarded to the leader.
var (
	// FilesRoute streams a File as a JSON line for each entry of a directory, or for the path itself if it is no directory.
	FilesRoute = fileRoute("files")
	// FileRoute streams the contents of a regular file.
	FileRoute = fileRoute("file")
)

func fileRoute(name string) hostapi.Route[FileQuery, hostapi.Raw] {
	return hostapi.Define[FileQuery, hostapi.Raw](hostapi.Spec{
		Method: "GET", Path: routePrefix + name, Listener: hostapi.AdminSocket | hostapi.PeerAPI, Caller: hostapi.Peers,
		Store: hostapi.NeedsQuorum, Stream: true,
	})
}

// FileQuery names a path below the root of a PVC's volume in a set.
type FileQuery struct {
	Set       string `query:"set"`
	Namespace string `query:"namespace"`
	PVC       string `query:"pvc"`
	Path      string `query:"path"`
}

// Two of restic's names for the types of files. The others are symlink, fifo, dev, chardev and socket.
const (
	TypeRegular   = "file"
	TypeDirectory = "dir"
)

// File is an entry of a directory in a set.
type File struct {
	Name string `json:"name"`
	// NameBytes has the exact name if that is not UTF-8.
	NameBytes []byte `json:"nameBytes,omitempty"`
	Type      string `json:"type"`
	// Mode has the permissions in octal, with the setuid, setgid and sticky bits.
	Mode       string    `json:"mode"`
	UID        uint32    `json:"uid"`
	GID        uint32    `json:"gid"`
	Bytes      int64     `json:"bytes"`
	Modified   time.Time `json:"modified"`
	LinkTarget string    `json:"linkTarget,omitempty"`
}

// ExactName returns the name as it was in the volume.
func (f File) ExactName() string {
	if f.NameBytes != nil {
		return string(f.NameBytes)
	}
	return f.Name
}

// FileList is the output of `controld backup ls`.
type FileList struct {
	Files []File `json:"files"`
}
