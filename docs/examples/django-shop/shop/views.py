# SPDX-License-Identifier: Apache-2.0
import json

from django import forms
from django.db import transaction
from django.http import HttpRequest, JsonResponse
from django.shortcuts import get_object_or_404
from django.urls import path
from django.views.decorators.http import require_GET, require_POST

from . import tasks
from .models import Order

STOCK = {"tea": True, "cup": True, "unicorn": False}


class OrderForm(forms.Form):
    email = forms.EmailField()
    products = forms.MultipleChoiceField(choices=[(name, name) for name in STOCK])


class SoldOut(Exception):
    pass


def reserve(product: str) -> None:
    if not STOCK[product]:
        raise SoldOut(f"The {product} is sold out")


@require_POST
def place_order(request: HttpRequest) -> JsonResponse:
    try:
        form = OrderForm(dict(json.loads(request.body)))
    except (TypeError, ValueError):
        return JsonResponse({"error": "The body must be a JSON object"}, status=400)
    if not form.is_valid():
        return JsonResponse({"error": form.errors}, status=400)
    try:
        # The tasks are rows in this transaction. The view never waits for DRMQ.
        with transaction.atomic():
            order = Order.objects.create(**form.cleaned_data)
            tasks.send_receipt.enqueue(order.pk)
            tasks.fulfil(order)
            for product in order.products:
                reserve(product)
    except SoldOut as error:
        return JsonResponse({"error": str(error)}, status=409)
    return JsonResponse({"order": order.pk}, status=201)


@require_GET
def show_order(request: HttpRequest, number: int) -> JsonResponse:
    order = get_object_or_404(Order, pk=number)
    return JsonResponse({"state": order.state, "labels": order.labels})


urlpatterns = [path("orders", place_order), path("orders/<int:number>", show_order)]
