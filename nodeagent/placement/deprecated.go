package placement

// Refusal is the former name of AdmissionError.
//
// Deprecated: Use [AdmissionError].
type Refusal = AdmissionError

// Stock is the former name of DeviceInventory.
//
// Deprecated: Use [DeviceInventory].
type Stock = DeviceInventory

// Want is the former name of ContainerRequest.
//
// Deprecated: Use [ContainerRequest].
type Want = ContainerRequest

// Keep is the former name of Revalidate.
//
// Deprecated: Use [Host.Revalidate].
func (h *Host) Keep(pod []Grant) ([]Grant, bool) { return h.Revalidate(pod) }
