# SPDX-License-Identifier: Apache-2.0
"""A task can run twice, for example if its worker is killed, so none of these does harm when it is repeated."""

import drmq.django
from django.core.mail import send_mail
from django.tasks import task

from .models import Order

# Django's API has no batches. The same worker also runs the tasks of this app, which do.
app = drmq.django.app()


@task(queue_name="mail")
def send_receipt(number: int) -> None:
    order = Order.objects.get(pk=number)
    send_mail(f"Order {number}", f"Thank you for: {', '.join(order.products)}", "shop@example.org", [order.email])


def fulfil(order: Order) -> None:
    """The batch commits with the caller's transaction."""
    items = [(order.pk, product) for product in order.products]
    make_label.batch(items, then=ship.bind(order.pk), on_failure=give_up.bind(order.pk))


@app.task(attempts=5)
def make_label(item: tuple[int, str]) -> str:
    number, product = item
    return f"order-{number}-{product}"  # a real shop would ask its carrier here


@app.task
def ship(batch: drmq.Batch[str], number: int) -> None:
    Order.objects.filter(pk=number).update(state="shipped", labels=list(batch.results()))


@app.task
def give_up(batch: drmq.Batch[str], number: int) -> None:
    Order.objects.filter(pk=number).update(state="failed")
