// Package attachdetach attaches volumes of CSI drivers, and disks of iSCSI targets
// that are for one node at a time, to the nodes whose pods use them, and detaches
// them when no pod there does any more.
//
// Reads pods, PersistentVolumeClaims, PersistentVolumes, CSIDrivers and nodes.
// Writes VolumeAttachments, which the driver's attacher carries out, and
// node.status.volumesAttached, which the kubelet waits for.
//
// Invariants: a volume that is not for several nodes has one attachment at a
// time: a second node waits until the first one's is gone. Before an attachment
// is deleted the node's status, read anew, must not list the volume as in use,
// and the volume is taken from volumesAttached first, so that the kubelet does
// not begin to mount it. Only three things override a volume in use: the node is
// not ready and a CSI volume has waited six minutes, fencing has released the
// volume, or a person has put the taint node.kubernetes.io/out-of-service on the node.
//
// A restore rolls attachments back while the nodes keep their mounts. MarkRestored
// marks every restored Node. A marked node gets no volume until it has reported what
// it uses and its attachments match that report, and no node gets a single-node
// volume while another node is marked and not out of service.
//
// Only attachments under the names that this controller gives are its own. Nodes
// whose kubelet attaches itself are left alone.
package attachdetach
