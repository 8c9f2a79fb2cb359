package workloads

// ColumnRates is for the tests that import package language, which the tests of this package cannot.
var ColumnRates = (*Plan).columnRates
