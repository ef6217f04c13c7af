# The class "replicated" of ceph.tripod.dev. The name only labels the tests, because the driver has two classes.
StorageClass:
  FromExistingClassName: replicated
SnapshotClass:
  FromExistingClassName: ceph
DriverInfo:
  Name: replicated.ceph.tripod.dev
  SupportedSizeRange: {Min: 300Mi}
  SupportedFsType: {"": {}, xfs: {}}
  SupportedMountOption: {noatime: {}}
  Capabilities:
    persistence: true
    block: true
    fsGroup: true
    exec: true
    multipods: true
    readWriteOncePod: true
    multiplePVsSameID: true
    controllerExpansion: true
    nodeExpansion: true
    snapshotDataSource: true
    pvcDataSource: true
