package upkeep

// Act is the former name of Action.
//
// Deprecated: Use [Action].
type Act = Action

// Courier is the former name of TaskRelay.
//
// Deprecated: Use [TaskRelay].
type Courier = TaskRelay

// Look is the former name of Preflight.
//
// Deprecated: Use [Preflight].
const Look = Preflight

// Order is the former name of Task.
//
// Deprecated: Use [Task].
type Order = Task

// Wish is the former name of DesiredState.
//
// Deprecated: Use [DesiredState].
type Wish = DesiredState
