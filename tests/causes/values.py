"""Prints the values that vary from job to job, in the columns of `sample` in schema.sql. Each cause takes eight rows."""

import random
import string
import unicodedata
import uuid
from datetime import date, timedelta

ROWS = 96
FIRST_NAMES = "Ada Bob Chloé Dmitri Emeka Fatima Grace Hiro Ingrid José Mary-Ann Noor Priya Wei Zoë".split()
LAST_NAMES = "Lovelace,O'Brien,Müller,van der Berg,Okafor,Nguyen,Smith,García,Tanaka,Li,Kowalski".split(",")
DOMAINS = ["example.com", "example.org", "mail.example.net", "sales.example"]
FILES = ["invoice-{n}.pdf", "IMG_{n}.jpg", "report.csv", "contract final.docx", "avatar.png", "{word}-export.xlsx"]

chance = random.Random(1)


def letters(text: str) -> str:
    return "".join(letter for letter in unicodedata.normalize("NFD", text.lower()) if letter in string.ascii_lowercase)


def new_uuid(*, has_group_without_digit: bool) -> str:
    while True:
        text = str(uuid.UUID(int=chance.getrandbits(128), version=4))
        if any(group.isalpha() for group in text.split("-")) == has_group_without_digit:
            return text


def row(number: int) -> list[object]:
    first, last = chance.choice(FIRST_NAMES), chance.choice(LAST_NAMES)
    given, family = letters(first), letters(last)
    mailbox = chance.choice([f"{given}.{family}", f"{given}{number}", f"{given[0]}{family}", f"{given}+shop", given])
    return [
        chance.randrange(10, 10 ** chance.randint(3, 8)),
        new_uuid(has_group_without_digit=number % 8 == 5),
        chance.randrange(11 * 10**17, 19 * 10**17),
        f"{mailbox}@{chance.choice(DOMAINS)}",
        f"{first} {last}",
        chance.choice([1, 1, -1]) * chance.randrange(1, 10 ** chance.randint(2, 6)),
        f"{chance.choice(['MUG', 'TEE', 'CAP', 'BAG'])}-{chance.choice(['RED', 'XL', chance.randrange(100, 9999)])}",
        chance.choice(FILES).format(n=chance.randrange(1000, 9999), word=family),
        chance.randint(1, 4),
        "cus_" + "".join(chance.choices(string.ascii_letters + string.digits, k=14)),
        date(2025, 1, 1) + timedelta(days=chance.randrange(700)),
    ]


rows: list[list[object]] = []
while len(rows) < ROWS:
    new = row(len(rows))
    if all(new[0] != old[0] and new[3] != old[3] for old in rows):
        rows.append(new)
        print(*new, sep="\t")
