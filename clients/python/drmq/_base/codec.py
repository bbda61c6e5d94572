# SPDX-License-Identifier: Apache-2.0
"""The arguments and results of tasks as JSON. A value that JSON lacks becomes {"$type": NAME, "value": JSON}."""

import base64
from collections.abc import Callable
from datetime import date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

TAG = "$type"
MODEL = "drmq.model"  # see _models.py
EXACT_INT_MAX = 2**53 - 1  # in JavaScript


class Codec:
    def __init__(self, convert_dicts: bool | None = None) -> None:
        self.convert_dicts = convert_dicts  # see _models.py
        self._encoders: dict[type, tuple[str, Callable[[Any], object]]] = {}
        self._decoders: dict[str, Callable[[Any], object]] = {"object": dict, "bigint": int, MODEL: lambda x: x}
        self.register("datetime", datetime, datetime.isoformat, datetime.fromisoformat)
        self.register("date", date, date.isoformat, date.fromisoformat)
        self.register("uuid", UUID, str, UUID)
        self.register("decimal", Decimal, str, Decimal)
        self.register("bytes", bytes, lambda value: base64.b64encode(value).decode(), base64.b64decode)

    def register(self, name: str, cls: type, encode: Callable[[Any], object], decode: Callable[[Any], object]) -> None:
        if name in ("object", "bigint", MODEL):
            raise ValueError(f"The type name {name!r} is reserved")
        self._encoders[cls], self._decoders[name] = (name, encode), decode

    def knows(self, cls: type) -> bool:
        return any(base in self._encoders for base in cls.__mro__)

    def pack(self, value: object) -> object:
        """Returns a value that consists only of JSON's types."""
        for cls in type(value).__mro__:
            if cls in self._encoders:
                name, encode = self._encoders[cls]
                return {TAG: name, "value": self.pack(encode(value))}
        if isinstance(value, int) and abs(value) > EXACT_INT_MAX:
            return {TAG: "bigint", "value": str(int(value))}
        if value is None or isinstance(value, str | int | float):
            return value
        if isinstance(value, list | tuple):
            return [self.pack(item) for item in value]
        if not isinstance(value, dict | frozendict):
            is_model = hasattr(value, "__dataclass_fields__") or hasattr(value, "model_dump")
            fix = "Annotate it with exactly this class, or add" if is_model else "Add"
            raise TypeError(f"A value of type {type(value).__name__} is not JSON. {fix} it with App.register_type")
        if any(isinstance(key, tuple) for key in value):
            raise TypeError("A tuple arrives as a list, so it cannot be the key of a dict")
        if any(isinstance(key, frozendict) for key in value):
            raise TypeError("A frozendict arrives as a dict, so it cannot be the key of a dict")
        if TAG in value or not all(isinstance(key, str) for key in value):
            return {TAG: "object", "value": self.pack(list(value.items()))}
        return {key: self.pack(item) for key, item in value.items()}

    def unpack(self, value: Any) -> Any:
        if isinstance(value, list):
            return [self.unpack(item) for item in value]
        if not isinstance(value, dict):
            return value
        if TAG not in value:
            return {key: self.unpack(item) for key, item in value.items()}
        if value[TAG] not in self._decoders:
            raise LookupError(f"The type {value[TAG]!r} is unknown. Add it with App.register_type")
        return self._decoders[value[TAG]](self.unpack(value["value"]))
