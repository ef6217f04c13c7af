# The class "shared" of ceph.tripod.dev. The name only labels the tests, because the driver has two classes.
StorageClass:
  FromExistingClassName: shared
SnapshotClass:
  FromExistingClassName: ceph
DriverInfo:
  Name: shared.ceph.tripod.dev
  SupportedSizeRange: {Min: 300Mi}
  SupportedFsType: {"": {}}
  SupportedMountOption: {noatime: {}}
  Capabilities:
    persistence: true
    fsGroup: true
    exec: true
    multipods: true
    RWX: true
    capReadOnlyMany: true
    readWriteOncePod: true
    multiplePVsSameID: true
    controllerExpansion: true
    snapshotDataSource: true
    pvcDataSource: true
  StressTestOptions: {NumPods: 5, NumRestarts: 5}
  VolumeSnapshotStressTestOptions: {NumPods: 3, NumSnapshots: 3}
