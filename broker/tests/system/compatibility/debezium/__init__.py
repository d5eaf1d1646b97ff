"""The parts of test_debezium.py: the database, the manual's page, and the changes that the test makes."""
