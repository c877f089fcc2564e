from django_tasks import task  # From Django 6 on: django.tasks
from queen_jobs import FlowCounts, current_job
from queen_jobs.django import once

from .models import Order


@task
@once
def confirm(order_id: int) -> None:
    order = Order.objects.get(pk=order_id)
    print(f"Thank you, {order.email}!", flush=True)
    order.is_confirmed = True
    order.save()


@task
def remind(email: str) -> None:
    print(f"Please rate your order, {email}!", flush=True)


@task
def summarize() -> str:
    counts = current_job().flow_counts or FlowCounts()
    return f"Reminded {counts.completed} of {counts.total} customers"
