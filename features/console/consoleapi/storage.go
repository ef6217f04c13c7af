package consoleapi

import "time"

// Volumes lists the PVCs of the selected namespace, or of all that the user can see.
type Volumes struct {
	// Items is sorted by namespace and name.
	Items []Volume `json:"items,omitempty"`
	More  int      `json:"more,omitempty"`
	// Pools, Backups and Trash are never set for a team member. Backups and Trash are nil until they are known.
	Pools   []Pool   `json:"pools,omitempty"`
	Backups *Backups `json:"backups,omitempty"`
	Trash   *Trash   `json:"trash,omitempty"`
	// BackupsKnown is set if a PVC without LastBackup has never been saved.
	BackupsKnown bool `json:"backupsKnown,omitempty"`
}

// Volume is a PVC.
type Volume struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Class     string `json:"class,omitempty"`
	// State is Bound, Pending, Lost or Terminating.
	State string `json:"state" text:"constant"`
	// Level also rates the fill level and the backup.
	Level Level `json:"level" text:"constant"`
	Bytes int64 `json:"bytes,omitempty"`
	// Fill is nil if the volume was not measured, as when no pod has mounted it.
	Fill *Fill `json:"fill,omitempty"`
	// Backup is the outcome of the last backup: saved, excluded, unbound, unsupported or failed. It is empty if there was none.
	Backup     string    `json:"backup,omitempty" text:"constant"`
	LastBackup time.Time `json:"lastBackup,omitzero"`
}

// Fill is a measured fill level.
type Fill struct {
	Checked time.Time `json:"checked"`
	Used    int64     `json:"used"`
	Total   int64     `json:"total"`
	// FullAt is when it will be full at its recent rate, if it grows steadily.
	FullAt time.Time `json:"fullAt,omitzero"`
}

// Pool is a node's storage pool, or Ceph if Node is empty.
type Pool struct {
	Node string `json:"node,omitempty"`
	Name string `json:"name"`
	Fill Fill   `json:"fill"`
}

// Backups describes the backups of the whole site.
type Backups struct {
	// LastGood is the time of the last complete set.
	LastGood time.Time `json:"lastGood,omitzero"`
	Next     time.Time `json:"next,omitzero"`
}

// Trash lists the deleted volumes that can still be recovered, newest first.
type Trash struct {
	Checked time.Time       `json:"checked"`
	Items   []TrashedVolume `json:"items,omitempty"`
	More    int             `json:"more,omitempty"`
}

// TrashedVolume is a volume in the trash. Namespace and Name are those of its former PVC.
type TrashedVolume struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Node is empty for a volume on Ceph.
	Node    string    `json:"node,omitempty"`
	Bytes   int64     `json:"bytes"`
	Deleted time.Time `json:"deleted"`
}

// Ceph is the state of the site's Ceph cluster. Page.Ceph is nil until that is known.
type Ceph struct {
	Checked time.Time `json:"checked"`
	// Connected is false if the site has no Ceph.
	Connected bool `json:"connected"`
	// Health is Ceph's own summary, such as HEALTH_OK. It is empty unless a majority of the monitors answers.
	Health   string     `json:"health,omitempty"`
	Level    Level      `json:"level" text:"constant"`
	Usage    Usage      `json:"usage"`
	Monitors []string   `json:"monitors,omitempty"`
	Disks    []CephDisk `json:"disks,omitempty"`
	Warnings []string   `json:"warnings,omitempty" text:"quote"`
}

// CephDisk is an OSD. Up means that its daemon runs, and In that Ceph places data on it.
type CephDisk struct {
	ID     int    `json:"id"`
	Host   string `json:"host"`
	Device string `json:"device,omitempty"`
	Up     bool   `json:"up"`
	In     bool   `json:"in"`
	Usage  Usage  `json:"usage"`
}
