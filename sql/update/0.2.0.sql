-- The programs of this database were written for the defaults of 0.0.1.
INSERT INTO queen.compatible_release SELECT from_release WHERE from_release = '0.0.1';
