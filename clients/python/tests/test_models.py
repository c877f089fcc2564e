"""The library's help with decimals, aliases and types does not get in the way of a program's pydantic models."""

import json
import sys
from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated, Any, ClassVar, NotRequired

import pydantic
import pytest
from pydantic import BaseModel, BeforeValidator, Field, RootModel, create_model, field_validator, model_validator
from typing_extensions import TypedDict

from queen_jobs import publish
from queen_jobs._values.decode import Parameters, converting
from queen_jobs._values.number_texts import NumberTexts
from queen_jobs.testing import capture

LONG = "0.12345678901234567890123"
seen: list[Any] = []


def read(annotation: Any, text: str) -> Any:
    def handle(event: annotation) -> None: ...

    texts = NumberTexts()
    with converting(texts):
        event = Parameters(handle).convert("event", texts.read(text))
    assert not texts.has_lost_digits
    return event


def published(event: object, headers: Any = None) -> Any:
    with capture() as captured:
        publish(captured.connection, "q", event, headers=headers)
    return captured.events[0].payload


def see(value: Any) -> Any:
    seen.append(value["amount"] if isinstance(value, dict) else value)
    return value


def model(amount: Any = Decimal, **validators: Any) -> Any:
    return create_model("Paid", amount=(amount, ...), fee=(Decimal, 0), __validators__=validators)


def models_that_see_their_input() -> dict[str, Any]:
    early = Annotated[Decimal, BeforeValidator(see)]

    class Constructed(model()):
        def __init__(self, **members: Any) -> None:
            super().__init__(**see(members))

    class Rule:
        def __get_pydantic_core_schema__(self, source: Any, handler: Any) -> Any:
            return handler(early)

    class Typed(TypedDict):
        amount: NotRequired[early]

    @dataclass
    class Record:
        amount: Decimal
        check = field_validator("amount", mode="before")(see)

    with pytest.deprecated_call():
        old = pydantic.validator("amount", pre=True)(lambda cls, value: see(value))
    tagged = Annotated[model(), pydantic.Tag("a")] | Annotated[model(), pydantic.Tag("b")]
    return {
        "before": model(check=field_validator("amount", mode="before")(see)),
        "plain, for all fields": model(check=field_validator("*", mode="plain")(see)),
        "wrap": model(Annotated[Decimal, pydantic.WrapValidator(lambda value, inner: inner(see(value)))]),
        "optional": model(early | None),
        "pre": model(check=old),
        "whole model": model(check=model_validator(mode="before")(see)),
        "outer model": RootModel[Annotated[model(), BeforeValidator(see)]],
        "constructor": Constructed,
        "own schema": model(Annotated[Decimal, Rule()]),
        "typed dict": RootModel[Typed],
        "dataclass": RootModel[Record],
        "discriminator": Annotated[tagged, pydantic.Discriminator(lambda value: see(value) and "a")],
    }


def test_code_before_pydantic_gets_a_float_unless_that_changes_the_amount() -> None:
    for title, annotation in models_that_see_their_input().items():
        seen.clear()
        for amount in ("19.99", "19.90", LONG):
            read(annotation, f'{{"amount": {amount}, "other": 0.50}}')
        assert seen == [19.99, 19.9, LONG], title


def test_other_fields_and_later_validators_get_every_digit() -> None:
    checks = {"early": field_validator("amount", mode="before")(see), "late": field_validator("fee")(see)}
    paid = read(model(**checks), '{"amount": 19.90, "fee": 0.50}')
    assert (str(paid.amount), str(paid.fee)) == ("19.9", "0.50")


def test_sqlmodel_tables_that_are_not_validated_keep_their_floats() -> None:
    # The other tests also run with a SQLAlchemy that is too old for this import.
    import sqlmodel

    class Fee(sqlmodel.SQLModel, table=True):
        amount: Decimal = sqlmodel.Field(primary_key=True)

    assert read(model(Fee), '{"amount": {"amount": 19.90}}').amount.amount == 19.9
    assert repr(read(Fee, '{"amount": 19.90}').amount) == "Decimal('19.90')"


@pytest.mark.parametrize("annotation", [Any, create_model("Embedding", numbers=(list[float], ...))])
def test_floats_cost_no_calls_without_a_decimal(annotation: Any) -> None:
    text = json.dumps({"id": 2**62, "numbers": [n / 7001 for n in range(10_000)]}).replace("[", "[0.50, ")
    calls = []
    read(annotation, text)
    sys.setprofile(lambda *_: calls.append(None))
    try:
        read(annotation, text)
    finally:
        sys.setprofile(None)
    assert len(calls) < 10_000


@pytest.mark.parametrize("form", ["0.00{}1", "[-1.{}]", '{{"a":{}.1}}', "{}1e-5"])
def test_lost_digits_are_noticed_from_the_eighteenth(form: str) -> None:
    for digits in (17, 18):
        texts = NumberTexts()
        texts.read(form.format("7" * (digits - 1)))
        assert texts.has_lost_digits == (digits == 18)


def test_sqlmodel_rows_are_published_without_their_relationships() -> None:
    import sqlmodel

    class Buyer(sqlmodel.SQLModel, table=True):
        id: int = sqlmodel.Field(primary_key=True)
        sales: list["Sale"] = sqlmodel.Relationship(back_populates="buyer")

    class Sale(sqlmodel.SQLModel, table=True):
        id: int = sqlmodel.Field(primary_key=True, foreign_key="buyer.id")
        buyer: Buyer = sqlmodel.Relationship(back_populates="sales")

    assert published({"sale": Sale(id=7, buyer=Buyer(id=1))}) == {"sale": {"id": 7}}


def test_aliases_are_searched_only_in_what_is_published(warnings: Any) -> None:
    class Node(BaseModel):
        hidden: Any = Field(None, exclude=True)
        parent: Annotated[Any, pydantic.PlainSerializer(lambda _: 1)] = None
        children: Any = None

    node, aliased = Node(), create_model("Aliased", total=(int, Field(0, alias="sum")))()
    node.hidden = node.parent = [node, aliased]
    assert (published(node), warnings.text) == ({"parent": 1, "children": None}, "")
    published(Node(children={"a": RootModel([aliased])}))
    assert "the model Aliased" in warnings.text


@pytest.mark.parametrize(
    ("extra", "headers", "job_type", "has_member"),
    [
        ("forbid", {"ce-type": "Placed"}, None, False),
        ("forbid", {"Ce-Type": "Placed"}, None, False),
        ("forbid", None, "Placed", False),
        ("forbid", None, None, True),
        ("ignore", {"ce-type": "Placed"}, None, True),
        ("ignore", {"ce_type": "other"}, "third", True),
        ("ignore", None, "Placed", True),
        ("ignore", None, "other", False),
    ],
)
def test_the_type_of_a_class_changes_no_route_and_fits_the_class(
    extra: Any, headers: Any, job_type: str | None, has_member: bool
) -> None:
    class Placed(BaseModel, extra=extra):
        type: ClassVar[str] = "Placed"
        job_type: str | None = "other"

    @pydantic.dataclasses.dataclass(config={"extra": extra})
    class Record:
        type: ClassVar[str] = "Placed"
        job_type: str | None = "other"

    for kind in (Placed, Record):
        payload = published(kind(job_type=job_type), headers)
        assert ("type" in payload) == has_member
        assert read(kind, json.dumps(payload)) == kind(job_type=job_type)
        if extra == "forbid":
            with pytest.raises(ValueError, match="does not fit"):
                read(kind, json.dumps({**payload, "type": "Paid"}))
