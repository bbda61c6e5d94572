# SPDX-License-Identifier: Apache-2.0
"""Dataclasses and Pydantic models in arguments and results. Only annotations decide which classes are constructed.

A model is sent as {"$type": "drmq.model", "name": CLASS, "value": FIELDS}, so that an older worker fails instead of
passing a dict to the task. The name only selects among the members of a union. Plain FIELDS are converted too,
unless the App has convert_dicts=False.
"""

import contextlib
import dataclasses
import enum
import inspect
import json
import re
import sys
import typing
from collections import abc
from collections.abc import Callable, Iterator, Sequence
from datetime import date, datetime
from decimal import Decimal
from types import NoneType, SimpleNamespace, UnionType
from typing import Any, NamedTuple, get_args, get_origin
from uuid import UUID

from ._base.codec import EXACT_INT_MAX, MODEL, SCALARS, TAG, Codec
from ._base.log import log
from ._batch import Batch
from ._jobs.signature import may_supply_arguments

FIELDS = "__dataclass_fields__"
RESULT = "the result"
COLLECTIONS = (list, tuple, set, frozenset, abc.Sequence, abc.Iterable, abc.Collection)
MAPPINGS = (dict, frozendict, abc.Mapping, abc.MutableMapping)
FROM_TEXT: dict[type, Any] = {datetime: datetime.fromisoformat, date: date.fromisoformat, UUID: UUID, Decimal: Decimal}
READ_AS_IS = SCALARS | {int}
KEEP_DICTS = "To keep values as they were sent, use App(convert_dicts=False)"


class InvalidValue(TypeError):
    """The message begins with the path to the value."""


def resolve(annotation: object, names: dict[str, Any], own: dict[str, Any] | None = None) -> Any:
    """An annotation that cannot be evaluated, such as one imported under TYPE_CHECKING, counts as Any."""
    try:
        return typing.get_type_hints(SimpleNamespace(__annotations__={"": annotation}), names, own or {})[""]
    except Exception:
        return Any


def split(hint: Any) -> tuple[Any, tuple[Any, ...]]:
    """Returns the class and its parameters. It looks through Annotated, NewType and the statement `type`."""
    while get_origin(hint) is typing.Annotated or isinstance(hint, typing.NewType | typing.TypeAliasType):
        hint = get_args(hint)[0] if get_origin(hint) else getattr(hint, "__supertype__", None) or hint.__value__
    return get_origin(hint) or hint, get_args(hint)


def classes_in(hint: Any, outer: tuple[Any, ...]) -> Iterator[Any]:
    """Yields the class, and those of the members if it is a union or a collection."""
    cls, args = split(hint)
    yield cls
    if cls in (UnionType, *COLLECTIONS, *MAPPINGS) and hint not in outer:  # an alias can contain itself
        for arg in args:
            yield from classes_in(arg, (*outer, hint))


def is_subclass(cls: object, base: type) -> bool:
    return isinstance(cls, type) and issubclass(cls, base)


def is_pydantic(cls: object) -> bool:
    main = sys.modules.get("pydantic.main")
    return main is not None and is_subclass(cls, main.BaseModel) and hasattr(cls, "model_validate")


def fits(value: object, cls: Any) -> bool:
    if cls in MAPPINGS and isinstance(value, dict | frozendict):
        return True
    return type(value) is cls or cls is UnionType or (cls in COLLECTIONS + MAPPINGS and isinstance(value, cls))


def has_tagged_model(value: object) -> bool:
    if isinstance(value, dict):
        return value.get(TAG) == MODEL or any(map(has_tagged_model, value.values()))
    return isinstance(value, list) and any(map(has_tagged_model, value))


def model_name(value: object) -> str | None:
    """Returns the class of the first model in a value, whether that is packed or not."""
    if isinstance(value, dict | frozendict):
        return str(value.get("name")) if value.get(TAG) == MODEL else model_name(list(value.values()))
    if isinstance(value, list | tuple | set | frozenset):
        return next(filter(None, map(model_name, value)), None)
    return type(value).__name__ if dataclasses.is_dataclass(value) or is_pydantic(type(value)) else None


def item_hints(cls: Any, args: tuple[Any, ...], count: int, path: str) -> list[Any]:
    if cls is not tuple or not args or args[-1] is ...:
        return [args[0] if args else Any] * count
    if len(args) != count:
        raise InvalidValue(f"{path}: expected {len(args)} items, not {count}")
    return list(args)


class blaming:
    """Turns any exception from a constructor or a validator into an InvalidValue that names the path of the value.

    It is a class, because @contextmanager would cost more than most of the calls that it wraps.
    """

    def __init__(self, path: str) -> None:
        self._path = path

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, Exception) and not isinstance(error, InvalidValue):
            raise InvalidValue(f"{self._path}: {error}") from error


class Shape(NamedTuple):
    """What is known of a hint before any value is seen."""

    hint: Any  # keeps the hint alive, so that no other object gets the id() under which the shape is cached
    cls: Any
    args: tuple[Any, ...]
    is_model: bool  # whether cls is a dataclass or a Pydantic model; a type registered with the codec overrides this
    is_collection: bool


def is_model(cls: Any) -> bool:
    return isinstance(cls, type) and (dataclasses.is_dataclass(cls) or is_pydantic(cls))


class Typed:
    """The codec for one parameter or result. It converts and validates only if the hint has a model or an enum."""

    def __init__(self, codec: Codec, hint: Any = Any, name: str = RESULT) -> None:
        self.codec, self.hint, self._name = codec, hint, name
        classes = list(classes_in(hint, ()))
        self._has_model = any(map(self._is_model, classes))
        self.is_plain = not self._has_model and not any(is_subclass(cls, enum.Enum) and len(cls) for cls in classes)
        self._keeps_dicts = self._has_model and codec.convert_dicts is False
        self._fields_of: dict[type, dict[str, Any]] = {}
        self._late_of: dict[type, set[str]] = {}  # the fields that are no arguments of __init__
        self._shapes: dict[int, Shape] = {}  # by the hint's identity, because equal unions can differ in their order
        self.converted: set[str] = set()  # the names of the classes that it has made from plain dicts

    def pack(self, value: object) -> object:
        if self.is_plain:
            return self.codec.pack(value)
        if self._keeps_dicts:
            with contextlib.suppress(TypeError):  # it has a model
                return self.codec.pack(value)
        packed = self._pack(value, self.hint, self._name)
        if self._keeps_dicts and not has_tagged_model(packed) and packed != []:
            return self.codec.pack(value)  # this fails, because the value would arrive as something else
        self.unpack(packed)  # the sender learns of what the receiver would reject
        return packed

    def unpack(self, value: Any) -> Any:
        if self.is_plain or (self._keeps_dicts and not has_tagged_model(value)):
            return self.codec.unpack(value)
        try:
            return self._unpack(value, self.hint, self._name)
        except InvalidValue as error:
            if self._has_model and not has_tagged_model(value):
                error.args = (f"{error}. {KEEP_DICTS}",)
            raise

    def _note_conversion(self, name: str) -> None:
        """The error that a converted result causes is raised in the caller's code, where `explain` cannot see it."""
        if name not in self.converted and self._name == RESULT and self.codec.convert_dicts is None:
            log.warning("A result is converted from a dict to %s. %s; True hides this warning", name, KEEP_DICTS)
        self.converted |= {name}

    def _is_model(self, cls: Any) -> bool:
        return is_model(cls) and not self.codec.knows(cls)

    def _shape(self, hint: Any) -> Shape:
        if not (shape := self._shapes.get(id(hint))):
            cls, args = split(hint)
            shape = self._shapes[id(hint)] = Shape(hint, cls, args, is_model(cls), cls in COLLECTIONS)
        return shape

    def _fields(self, cls: Any) -> dict[str, Any]:
        if cls not in self._fields_of:
            hints = {}
            for field in dataclasses.fields(cls):
                owner = next(base for base in reversed(cls.__mro__) if field in getattr(base, FIELDS, {}).values())
                names = getattr(sys.modules.get(owner.__module__), "__dict__", {})
                hints[field.name] = resolve(field.type, names, {owner.__name__: owner})
            self._late_of[cls] = {field.name for field in dataclasses.fields(cls) if not field.init}
            self._fields_of[cls] = hints
        return self._fields_of[cls]

    def _pack(self, value: Any, hint: Any, path: str) -> object:
        if type(value) is hint and not self.codec.converts_builtins:
            if hint in SCALARS or (hint is int and abs(value) <= EXACT_INT_MAX):
                return value
        _, cls, args, is_model, is_collection = self._shape(hint)
        if cls is UnionType:
            *others, last = [member for member in args if fits(value, self._shape(member).cls)] or [Any]
            for member in others:
                with contextlib.suppress(TypeError):
                    return self._pack(value, member, path)
            return self._pack(value, last, path)
        if is_model and type(value) is cls and not self.codec.knows(cls):
            return {TAG: MODEL, "name": cls.__name__, "value": self._pack_fields(value, path)}
        if is_collection and isinstance(value, (list, tuple, set, frozenset)):
            hints = item_hints(cls, args, len(value), path)
            return [self._pack(item, hints[i], f"{path}[{i}]") for i, item in enumerate(value)]
        if cls in MAPPINGS and args and isinstance(value, dict | frozendict):
            pairs = [[self._pack(k, args[0], path), self._pack(v, args[1], f"{path}[{k!r}]")] for k, v in value.items()]
            is_plain = TAG not in value and all(isinstance(key, str) for key, _ in pairs)
            return {key: item for key, item in pairs} if is_plain else {TAG: "object", "value": pairs}
        with blaming(path):
            is_enum = type(value) is cls and isinstance(value, enum.Enum) and not self.codec.knows(cls)
            return self.codec.pack(value.value if is_enum else value)

    def _pack_fields(self, value: Any, path: str) -> object:
        if (cls := type(value)) in self._fields_of or not is_pydantic(cls):
            return {key: self._pack(getattr(value, key), of, f"{path}.{key}") for key, of in self._fields(cls).items()}
        errors = []
        for by_alias in True, False:
            with blaming(path):
                packed = self.codec.pack(value.model_dump(mode="json", by_alias=by_alias, round_trip=True))
            try:
                if self._build(cls, packed, path).model_dump() == value.model_dump():
                    return packed
            except InvalidValue as error:
                errors.append(error)
        if len(errors) == 2:
            raise errors[0]
        raise InvalidValue(f"{path}: this {cls.__name__} changes when it is sent as JSON, as a SecretStr does")

    def _unpack(self, value: Any, hint: Any, path: str) -> Any:
        if type(value) is hint and hint in READ_AS_IS:
            return value
        _, cls, args, is_model, is_collection = self._shape(hint)
        tag = value.get(TAG) if isinstance(value, dict) else None
        if cls is UnionType:
            return self._unpack_union(value, args, path)
        if is_model and tag in (None, MODEL) and not self.codec.knows(cls):
            model = self._build(cls, value.get("value") if tag else value, path)
            if not tag:
                self._note_conversion(cls.__name__)
            return model
        if is_collection and isinstance(value, list):
            hints = item_hints(cls, args, len(value), path)
            items = [self._unpack(item, hints[i], f"{path}[{i}]") for i, item in enumerate(value)]
            return cls(items) if cls in (tuple, set, frozenset) else items
        if cls in MAPPINGS and args and isinstance(value, dict) and tag in (None, "object"):
            with blaming(path):
                pairs = value["value"] if tag else value.items()
                mapping = {self._unpack(k, args[0], path): self._unpack(v, args[1], f"{path}[{k!r}]") for k, v in pairs}
                return frozendict(mapping) if cls is frozendict else mapping
        value = self.codec.unpack(value)  # an unknown type is no fault of the data: a newer worker may know it
        with blaming(path):
            if cls in FROM_TEXT and isinstance(value, str):
                return FROM_TEXT[cls](value)
            if value is None and is_subclass(cls, enum.Enum):
                return next((member for member in cls if member.value is None), None)
            if is_subclass(cls, enum.Enum) or (cls is frozendict and isinstance(value, dict)):
                return cls(value)
            if cls is typing.Literal:
                if not (choices := [choice for choice in args if getattr(choice, "value", choice) == value]):
                    raise ValueError(f"expected one of {args}, not {value!r:.50}")
                return choices[0]
        is_checked = cls in (str, int, float, bool, bytes, NoneType, *FROM_TEXT, *COLLECTIONS, *MAPPINGS)
        if (is_checked or self._is_model(cls)) and not isinstance(value, (int, float) if cls is float else cls):
            raise InvalidValue(f"{path}: expected {cls.__name__}, not {value!r:.50}")
        return value

    def _unpack_union(self, value: Any, members: tuple[Any, ...], path: str) -> Any:
        name = value.get("name") if isinstance(value, dict) and value.get(TAG) == MODEL else type(value).__name__
        named = [member for member in members if getattr(member, "__name__", None) == name and not get_args(member)]
        errors = []
        for member in named or [member for member in members if member is not NoneType]:
            try:
                return self._unpack(value, member, path)
            except InvalidValue as error:
                errors.append(error)
        raise errors[0] if len(errors) == 1 else InvalidValue("; or ".join(map(str, errors)))

    def _build(self, cls: Any, value: Any, path: str) -> Any:
        if cls not in self._fields_of and is_pydantic(cls):
            fields = self.codec.unpack(value)
            with blaming(path):  # a strict model accepts dates as text only in JSON
                return cls.model_validate_json(json.dumps(fields)) if fields == value else cls.model_validate(fields)
        if not isinstance(value, dict):
            raise InvalidValue(f"{path}: expected the fields of {cls.__name__}, not {value!r:.50}")
        hints = self._fields(cls)
        if not value.keys() <= hints.keys():
            raise InvalidValue(f"{path}: {cls.__name__} has no field {min(value.keys() - hints.keys())!r:.50}")
        fields = {key: self._unpack(item, hints[key], f"{path}.{key}") for key, item in value.items()}
        late = {key: fields.pop(key) for key in self._late_of[cls] if key in fields}
        with blaming(path):
            model = cls(**fields)
            for key, item in late.items():
                object.__setattr__(model, key, item)
        return model


class Parameters:
    """The codecs of a task: for its arguments, its result, and the results of the batch that it gets as a callback."""

    def __init__(self, codec: Codec, function: Callable[..., Any], signature: inspect.Signature) -> None:
        names, self._codec = getattr(inspect.unwrap(function), "__globals__", {}), codec
        self._signature, self._is_decorated = signature, may_supply_arguments(function)
        self._by_position: list[Typed] = []
        self._by_name: dict[str, Typed] = {}
        self._other_args = self._other_kwargs = self.batch = Typed(codec)
        for name, parameter in signature.parameters.items():
            typed = Typed(codec, resolve(parameter.annotation, names), name)
            if parameter.kind is parameter.VAR_POSITIONAL:
                self._other_args = typed
            elif parameter.kind is parameter.VAR_KEYWORD:
                self._other_kwargs = typed
            else:
                self._by_name[name] = typed
                self._by_position += [] if parameter.kind is parameter.KEYWORD_ONLY else [typed]
        if self._by_position and get_origin(first := self._by_position[0].hint) is Batch:
            self.batch = Typed(codec, get_args(first)[0])
        self.result = Typed(codec, resolve(signature.return_annotation, names))
        self._arguments = [*self._by_name.values(), self._other_args, self._other_kwargs]
        self.is_plain = all(typed.is_plain for typed in self._arguments)

    def explain(self, error: BaseException) -> None:
        """Extends the error of a handler that seems to have expected the dict that was sent."""
        if type(error) in (TypeError, AttributeError) and KEEP_DICTS not in str(error):
            converted = {name for typed in (*self._arguments, self.batch) for name in tuple(typed.converted)}
            if names := converted & set(re.findall(r"\w+", str(error))):
                error.args = (f"{error}. A dict was converted to {min(names)}, as annotated. {KEEP_DICTS}",)

    def pack(self, args: Sequence[Any], kwargs: dict[str, Any], first: int) -> tuple[Any, Any]:
        if self.is_plain:
            return self._codec.pack(args), kwargs and self._codec.pack(kwargs)
        return self._convert(Typed.pack, args, kwargs, first)

    def unpack(self, args: Sequence[Any], kwargs: dict[str, Any], first: int) -> tuple[Any, Any]:
        if self.is_plain:
            return self._codec.unpack(args), self._codec.unpack(kwargs)
        if not isinstance(kwargs, dict):
            raise InvalidValue("kwargs: expected an object")
        return self._convert(Typed.unpack, args, kwargs, first)

    def _convert(self, how: Any, args: Sequence[Any], kwargs: dict[str, Any], first: int) -> tuple[Any, Any]:
        named = {key: how(self._by_name.get(key, self._other_kwargs), arg) for key, arg in kwargs.items()}
        errors = []
        for start in self._starts(args, kwargs, first) if self._is_decorated else [first]:
            codecs = self._by_position[start:] + [self._other_args] * len(args)
            try:
                return [how(codecs[i], arg) for i, arg in enumerate(args)], named
            except TypeError as error:
                errors.append(error)
        raise errors[0]

    def _starts(self, args: Sequence[Any], kwargs: dict[str, Any], first: int) -> Sequence[int]:
        """Returns the positions that the first argument may have, because a decorator can put its own before it."""
        starts = range(first, max(first, len(self._by_position) - len(args)) + 1)
        if models := [(i, name) for i, arg in enumerate(args) if (name := model_name(arg))]:
            codecs = self._by_position + [self._other_args] * (first + len(args))
            words = [re.findall(r"\w+", str(split(typed.hint))) for typed in codecs]
            if matching := [start for start in starts if all(name in words[start + i] for i, name in models)]:
                return matching
        try:
            self._signature.bind(*[None] * first, *args, **kwargs)
        except TypeError:
            return starts
        return [first]
