package parts

// Doorkeeper is the former name of StartGate.
//
// Deprecated: Use [StartGate].
type Doorkeeper = StartGate

// Gets is the former name of ContainerEdits.
//
// Deprecated: Use [ContainerEdits].
type Gets = ContainerEdits

// HealthTeller is the former name of HealthReporter.
//
// Deprecated: Use [HealthReporter].
type HealthTeller = HealthReporter

// MountPointer is the former name of MountPointCreator.
//
// Deprecated: Use [MountPointCreator].
type MountPointer = MountPointCreator
