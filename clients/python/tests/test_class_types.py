"""Which type an event gets if its class has both the attribute `type` and a `job_type`."""

import json
from dataclasses import dataclass, field
from typing import Any, ClassVar

import pydantic
import pytest
from pydantic import BaseModel, Field, computed_field

from test_models import published, read

KINDS = ["dataclass", "slots", "pydantic dataclass", "model", "strict model"]


def export_class(kind: str, **default: Any) -> Any:
    members = {
        "__annotations__": {"type": ClassVar[str], "job_type": str | None},
        "__module__": __name__,
        "type": "Exported",
        "job_type": field(**default) if kind in ("dataclass", "slots") else Field(**default),
    }
    if "model" in kind:
        return type("Exported", (BaseModel,), members, extra="forbid" if "strict" in kind else "ignore")
    decorate = pydantic.dataclasses.dataclass if "pydantic" in kind else dataclass(slots=kind == "slots")
    return decorate(type("Exported", (), members))


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("default", [{}, {"default": None}, {"default": ""}])
def test_a_job_type_that_only_the_caller_gives_is_data(
    kind: str, default: dict[str, Any], warnings: pytest.LogCaptureFixture
) -> None:
    event = export_class(kind, **default)(job_type="csv")
    assert published(event) == {"type": "Exported", "job_type": "csv"}
    assert read(type(event), json.dumps(published(event))) == event
    assert warnings.text.count("their type from `type`; to choose") == 1


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("default", [{"default": "refund"}, {"default_factory": lambda: "refund"}])
def test_a_class_that_sets_its_job_type_keeps_that_route(
    kind: str, default: dict[str, Any], warnings: pytest.LogCaptureFixture
) -> None:
    assert published(export_class(kind, **default)()) == {"job_type": "refund"}
    assert "their type from `job_type`; to choose" in warnings.text


def test_a_class_can_set_its_job_type_by_code_or_under_an_alias() -> None:
    @dataclass
    class Late:
        type: ClassVar[str] = "card"
        job_type: str = field(init=False)

        def __post_init__(self) -> None:
            self.job_type = "refund"

    class Computed(BaseModel):
        type: ClassVar[str] = "card"

        @computed_field
        def job_type(self) -> str:
            return "refund"

    class Aliased(BaseModel, serialize_by_alias=True):
        type: ClassVar[str] = "card"
        route: str = Field("refund", alias="job_type")

    assert [published(kind()) for kind in (Late, Computed, Aliased)] == [{"job_type": "refund"}] * 3


def test_each_remedy_ends_the_warning(warnings: pytest.LogCaptureFixture) -> None:
    @dataclass
    class WithoutType:
        job_type: str

    @dataclass
    class WithField(WithoutType):
        type: str = "Exported"

    assert published(WithoutType("csv")) == {"job_type": "csv"}
    assert published(WithField("csv")) == {"type": "Exported", "job_type": "csv"}
    assert warnings.text == ""
