from django.db import connection, transaction
from django.http import Http404, HttpRequest, JsonResponse
from django_tasks.exceptions import TaskResultDoesNotExist  # From Django 6 on: django.tasks
from queen_jobs import seal_flow
from queen_jobs.django import open_flow, with_flow_options, with_options

from .models import Order
from .tasks import confirm, remind, summarize


def place_order(request: HttpRequest) -> JsonResponse:
    # The order and its task are stored together, or not at all.
    with transaction.atomic():
        order = Order.objects.create(email=request.POST["email"])
        confirm.enqueue(order.pk)
    return JsonResponse({"id": order.pk}, status=201)


def send_reminders(request: HttpRequest) -> JsonResponse:
    # A flow: `summarize` runs once, when all reminders have ended.
    with transaction.atomic():
        summary = open_flow(with_flow_options(summarize, stop_on_failure=False))
        for email in Order.objects.values_list("email", flat=True).distinct():
            with_options(remind, flow=summary.id).enqueue(email)
        seal_flow(connection, summary.id)
    return JsonResponse({"id": summary.id}, status=202)


def show_reminders(request: HttpRequest, result_id: str) -> JsonResponse:
    try:
        result = summarize.get_result(result_id)
    except TaskResultDoesNotExist:
        raise Http404 from None
    summary = result.return_value if result.status == "SUCCESSFUL" else None
    return JsonResponse({"status": result.status, "summary": summary})
