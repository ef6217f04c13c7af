package intake

// Delivery is the former name of Batch.
//
// Deprecated: Use [Batch].
type Delivery = Batch
