# Tripod's own driver, for upstream's tests of any CSI driver (their test/e2e/storage/external/README.md).
StorageClass:
  FromExistingClassName: local
SnapshotClass:
  FromName: true
DriverInfo:
  Name: disks.tripod.dev
  SupportedSizeRange: {Min: 300Mi}
  SupportedFsType: {"": {}, ext4: {}, xfs: {}}
  SupportedMountOption: {noatime: {}}
  TopologyKeys: [disks.tripod.dev/node]
  Capabilities:
    persistence: true
    block: true
    fsGroup: true
    exec: true
    multipods: true
    readWriteOncePod: true
    multiplePVsSameID: true
    singleNodeVolume: true
    topology: true
    capacity: true
    controllerExpansion: true
    nodeExpansion: true
    snapshotDataSource: true
    pvcDataSource: true
  StressTestOptions: {NumPods: 10, NumRestarts: 10}
  VolumeSnapshotStressTestOptions: {NumPods: 3, NumSnapshots: 3}
