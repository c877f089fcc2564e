-- Part of verify and status: reports the columns that an administrator has added to the tables of the extension.
--
-- A dump contains the values of such a column, but not its definition, so the restore fails to load the table. The
-- library reads columns by position, and an added column takes the position that a later version may need.
--
-- Result: One row for each column. problem ends with the statement that removes it.
-- Example: SELECT * FROM queen.added_columns();
-- Tables: None. The function reads PostgreSQL's catalog.
-- Locks: None.
CREATE FUNCTION queen.added_columns()
    RETURNS TABLE (table_name text, problem text)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_added_columns';

REVOKE ALL ON FUNCTION queen.added_columns() FROM PUBLIC;
