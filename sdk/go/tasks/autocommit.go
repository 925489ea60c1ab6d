package tasks

import (
	"database/sql"
	"fmt"
	"reflect"
)

// statusIdle is how PostgreSQL reports that a connection has no transaction.
const statusIdle = 'I'

// isAutoCommitting reports whether a handle is known to be outside a transaction.
//
// The SDK does not depend on pgx, so it knows those types by name. It calls no method of any other type, which may be a strict mock.
func isAutoCommitting(handle any) bool {
	switch known := handle.(type) {
	case interface{ Stats() sql.DBStats }:
		return true
	case *sql.Conn:
		isIdle := false
		// This fails only for a closed connection, about which nothing is known.
		_ = known.Raw(func(driverConn any) error {
			isIdle = isAutoCommitting(driverConn)
			return nil
		})
		return isIdle
	}
	switch fmt.Sprintf("%T", handle) {
	case "*pgxpool.Pool":
		return true
	case "*pgxpool.Conn", "*stdlib.Conn":
		return isAutoCommitting(resultOf(reflect.ValueOf(handle).MethodByName("Conn")))
	case "*pgx.Conn":
		connection, hasStatus := resultOf(reflect.ValueOf(handle).MethodByName("PgConn")).(interface{ TxStatus() byte })
		return hasStatus && connection.TxStatus() == statusIdle
	default:
		return false
	}
}

// resultOf calls a getter. It returns nil if the method is missing or has another signature.
func resultOf(method reflect.Value) any {
	if !method.IsValid() || method.Type().NumIn() != 0 || method.Type().NumOut() != 1 {
		return nil
	}
	return method.Call(nil)[0].Interface()
}
