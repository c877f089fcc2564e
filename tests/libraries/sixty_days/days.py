"""After each day and each step, the ledger has the computed balances, or queen has named the difference."""

import json
import sys
from pathlib import Path
from typing import LiteralString

from incident import QUEUE, WORKER, Incident, right_account
from queen_jobs import publish

SCHEMA = Path(__file__).parents[3] / "examples/orders/ledger.sql"
ACCOUNTS = range(1, 5)
FORGOTTEN, LEAVING = 1, 2
EVENTS_A_DAY = 2 * len(ACCOUNTS)
PRICE = {"type": "PriceChanged", "account": FORGOTTEN, "cents": 2000}
# The free space depends on the machine.
PROBLEMS = "SELECT ARRAY(SELECT kind FROM queen.problems() WHERE severity <> 'info' AND kind <> 'disk_low')"


def expect(found: object, expected: object) -> None:
    """Fail unless both are equal."""
    assert found == expected, f"{found} is not {expected}"


def expect_logged(name: str, level: str, text: str) -> None:
    """Fail unless a process has logged a text."""
    log = Path(f"{name}.log").read_text()
    assert any(level in line and text in line for line in log.splitlines()), f"{text} is not in\n{log}"


class Days(Incident):
    """The queue keeps its events for ever, as in the example, or for the default of a week."""

    def __init__(self, *, keeps_all: bool) -> None:
        super().__init__(blocks=True)
        self.keeps_all = keeps_all
        self.day = 0
        self.accounts = list(ACCOUNTS)
        self.blocked: set[int] = set()
        self.warnings: list[str] = []
        self.db.add_notice_handler(
            lambda notice: self.warnings.extend([str(notice.message_primary)] if notice.severity == "WARNING" else [])
        )

    def live(self, *, is_eventful: bool) -> None:
        """Run all days."""
        self.db.execute(SCHEMA.read_bytes())
        if not self.keeps_all:
            self.db.execute("SELECT queen.drop_queue(%s)", [QUEUE])
        self.deploy("ledger")
        steps = {
            10: self.rebuild,
            15: self.rename,
            20: self.add_mailers,
            25: self.block_key,
            40: self.rewind,
            50: self.erase,
            59: self.free_key,
        }
        for day in range(1, 61):
            self.day = day
            input("next day\n")
            self.db.execute("CALL queen.run_maintenance(600000)")
            self.trade(self.accounts)
            self.check_ledger()
            if is_eventful and day in steps:
                steps[day]()
                self.check_ledger()
        expect(self.value("SELECT count(*) FROM queen.verify()"), 0)
        if not is_eventful:
            stored = self.value("SELECT count(*) FROM queen.messages(%s, max_rows => 1000)", QUEUE)
            expect(stored, self.stored_days() * EVENTS_A_DAY)
            expect([line for line in Path("ledger.log").read_text().splitlines() if "INFO" not in line], [])

    def stored_days(self) -> int:
        """Return for how many days the events are still stored."""
        return self.day if self.keeps_all else 7

    def wrong_accounts(self, book: str, newest_events: int = sys.maxsize) -> set[int]:
        """Let a group catch up, and compare its book with the history of each account."""
        self.wait_for_group(book)
        rows = self.db.execute("SELECT id, price, balance FROM account WHERE book = %s", [book])
        stored = {account: (price, balance) for account, price, balance in rows}
        return {one for one in ACCOUNTS if stored.get(one) != right_account(self.history[one][-newest_events:])}

    def check_ledger(self) -> None:
        """Demand that only blocked keys are wrong, that queen names them, and that it is otherwise silent."""
        expect(self.wrong_accounts("ledger"), self.blocked)
        expect({int(key) for (key,) in self.db.execute("SELECT partition FROM queen.blocked_keys")}, self.blocked)
        problems = self.value(PROBLEMS)
        assert "keys_blocked" in problems if self.blocked else not problems, problems
        expect(self.warnings, [])

    def expect_warnings(self, texts: list[str], query: LiteralString, *arguments: object) -> None:
        """Run a statement, which must give one warning with each text."""
        self.db.execute(query, arguments)
        assert len(texts) == len(self.warnings) and all(text in str(self.warnings) for text in texts), self.warnings
        self.warnings.clear()

    def stop_process(self, name: str) -> None:
        """Shut a service down."""
        process = self.processes.pop(name)
        process.terminate()
        process.wait()

    def remove(self, group: str) -> None:
        """Remove a service that has caught up."""
        self.stop_process(group)
        self.expect_warnings(["once and first_time still skip"], "SELECT queen.drop_consumer_group(%s)", group)

    def rebuild(self) -> None:
        """Get a right book, or a refusal that counts the missing events."""
        environment = {"REBUILD_OF": "ledger"}
        if deleted := (self.day - self.stored_days()) * EVENTS_A_DAY:
            self.spawn("refused", [*WORKER, "ledger"], DATABASE_URL=self.url, BOOK="ledger-2", **environment)
            assert self.processes["refused"].wait(400) != 0
            self.stop_process("refused")
            expect_logged("refused", "", f"has deleted {deleted} event(s)")
            environment["START"] = "oldest"
        self.deploy("ledger", "ledger-2", **environment)
        expect(self.wrong_accounts("ledger-2", 2 * self.stored_days()), set())
        if deleted:
            expect_logged("ledger-2", "INFO", f"it lacks {deleted} ")
        self.remove("ledger-2")

    def rename(self) -> None:
        """Get a refusal that counts the repeated events, and follow its advice."""
        self.stop_process("ledger")
        self.spawn("renamed", [*WORKER, "ledger"], DATABASE_URL=self.url, BOOK="ledger-renamed")
        assert self.processes["renamed"].wait(400) != 0
        self.stop_process("renamed")
        expect_logged("renamed", "", f"would start with {self.stored_days() * EVENTS_A_DAY} stored")
        self.deploy("ledger")

    def add_mailers(self) -> None:
        """Send no old mail, or those that the log announces."""
        self.db.execute("CREATE TABLE mail (sender text)")
        for group, verb in ("careless", "with"), ("careful", "after"):
            self.spawn(group, [*WORKER, f"mailers:{group}"])
            self.wait_until("SELECT count(*) FROM queen.workers WHERE consumer_group = %s", group)
            expect_logged(group, "INFO", f"starts {verb} {self.stored_days() * EVENTS_A_DAY} stored")
        self.send(LEAVING, "Delivered", boxes=1)
        for group, old_mails in ("careless", self.stored_days() * len(ACCOUNTS)), ("careful", 0):
            self.wait_for_group(group)
            expect(self.value("SELECT count(*) FROM mail WHERE sender = %s", group), old_mails + 1)
            self.remove(group)

    def block_key(self) -> None:
        """Publish a malformed price. Nobody looks at it for longer than events and the marks of `once` are kept."""
        publish(self.db, QUEUE, PRICE | {"cents": "20,00 EUR"}, key=FORGOTTEN)
        self.history[FORGOTTEN].append(PRICE)
        self.send(FORGOTTEN, "Delivered", boxes=1)
        self.blocked.add(FORGOTTEN)

    def rewind(self) -> None:
        """Go back further than 30 days, which must book nothing twice."""
        seek = "SELECT queen.seek(%s, 'ledger', to_timestamp => '-infinity')"
        of_retention = [] if self.keeps_all else ["cannot go back that far"]
        self.expect_warnings(["1 message(s) again that have open dead letters", *of_retention], seek, QUEUE)

    def erase(self) -> None:
        """Erase an account that is up to date, and stop at the dry run for the blocked one."""
        erase = "SELECT queen.erase(%s, %s, 'on request', dry_run => %s)"
        events = self.history[FORGOTTEN]
        self.expect_warnings([f"loses {len(events) - events.index(PRICE)} "], erase, QUEUE, str(FORGOTTEN), True)
        self.expect_warnings([], erase, QUEUE, str(LEAVING), False)
        self.accounts.remove(LEAVING)

    def free_key(self) -> None:
        """Repair the price at last."""
        self.db.execute("SELECT queen.dlq_repair(dlq_id, %s, 'was text') FROM queen.blocked_keys", [json.dumps(PRICE)])
        self.blocked.clear()


if __name__ == "__main__":
    days = Days(keeps_all=sys.argv[2] == "ever")
    try:
        days.live(is_eventful=sys.argv[1] == "eventful")
    finally:
        days.stop()
