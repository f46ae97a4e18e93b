using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Firecloud.Client.Json;

/// <summary>Adjusts JSON contracts for the types whose data System.Text.Json would lose without an error.</summary>
[UnconditionalSuppressMessage("Trimming", "IL2070", Justification = "Trimmed metadata only disables the adjustments.")]
[UnconditionalSuppressMessage("Trimming", "IL2075", Justification = "Trimmed metadata only disables the adjustments.")]
internal static class JsonContracts
{
    private const BindingFlags Public = BindingFlags.Instance | BindingFlags.Public;
    private const BindingFlags Private = BindingFlags.Instance | BindingFlags.NonPublic;

    private static readonly Type[] Stacks =
    [
        typeof(Stack<>),
        typeof(ConcurrentStack<>),
        typeof(ImmutableStack<>),
        typeof(IImmutableStack<>),
    ];

    [ThreadStatic]
    private static bool _isCopying;

    /// <summary>Makes a contract read the properties that it writes, or reject the values that it cannot preserve.</summary>
    public static void PreventDataLoss(JsonTypeInfo type)
    {
        if (type.Kind == JsonTypeInfoKind.None || Nullable.GetUnderlyingType(type.Type) is not null)
            return;
        foreach (var property in type.Properties.Where(IsNeverRead))
            property.Set = FindSetter(property.AttributeProvider);
        // The callbacks run for a value at any depth, but not for a property that is ignored or has its own converter.
        if (FindLoss(type) is { } loss)
            type.OnSerializing = type.OnDeserialized = _ => throw CreateError(type.Type, loss);
        else if (type is { Kind: JsonTypeInfoKind.Object, Type.IsSealed: false, PolymorphismOptions: null })
            type.OnSerializing += value => RejectDerivedMembers(type.Type, value.GetType());
        // Copying each value of an object graph would take quadratic time, and would disturb a shared reference resolver.
        if (type.Options.ReferenceHandler is not null)
            return;
        // A type with its own callback prepares its state itself, and may not expect a second call.
        if (
            !type.Type.IsAssignableTo(typeof(IJsonOnSerializing))
            && type.Properties.Any(IsNeverRead)
            && HasHiddenState(type, type.Type)
        )
        {
            JsonPropertyInfo[] readOnly = [.. type.Properties.Where(IsNeverRead)];
            // The check follows the serialization, because copying can change the value, for example by consuming an iterator.
            type.OnSerialized += value => RejectLostScalars(type, readOnly, value);
        }
    }

    // Returns true if a private field is not named after an event, or after a property that is read back or ignored.
    private static bool HasHiddenState(JsonTypeInfo type, Type? declaring) =>
        declaring is not null
        && (
            declaring
                .GetFields(Private)
                .Where(field => IsOmitted(type, field) && declaring.GetEvent(field.Name) is null)
                .Select(field => field.Name.TrimStart('_', '<').Split('>')[0])
                .Except(type.Properties.Where(p => !IsNeverRead(p)).Select(GetMemberName), StringComparer.OrdinalIgnoreCase)
                .Any() || HasHiddenState(type, declaring.BaseType)
        );

    // Metadata cannot distinguish a computed property from one that exposes a private field, but a round trip can.
    private static void RejectLostScalars(JsonTypeInfo type, JsonPropertyInfo[] properties, object value)
    {
        if (_isCopying)
            return;
        JsonPropertyInfo? lost;
        _isCopying = true;
        try
        {
            var copy = JsonSerializer.Deserialize(JsonSerializer.SerializeToUtf8Bytes(value, type), type)!;
            lost = Array.Find(properties, property => IsLost(property.Get!, copy));
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return; // The application may read the value as another type. Reading it as this type reports the error.
        }
        finally
        {
            _isCopying = false;
        }
        if (lost is not null)
            throw CreateError(type.Type, DescribeUnreadable(GetMemberName(lost)));

        // The original is read twice, because a property that depends on the time differs without any loss.
        bool IsLost(Func<object, object?> get, object copy) =>
            get(value) is (null or IConvertible or IFormattable) and var original
            && !Equals(original, get(copy))
            && Equals(original, get(value));
    }

    private static string GetMemberName(JsonPropertyInfo property) =>
        (property.AttributeProvider as MemberInfo)?.Name ?? property.Name;

    private static string DescribeUnreadable(string property) =>
        $"The property {property} cannot be read back. Add a setter or a constructor parameter, "
        + "or mark the property with [JsonIgnore].";

    private static bool IsNeverRead(JsonPropertyInfo property) =>
        property is { Get: not null, Set: null, AssociatedParameter: null, IsExtensionData: false }
        && property.AttributeProvider is MemberInfo member
        && !(member is FieldInfo ? property.Options.IgnoreReadOnlyFields : property.Options.IgnoreReadOnlyProperties)
        && !IsIgnored(member);

    private static bool IsIgnored(MemberInfo member) =>
        member.GetCustomAttribute<JsonIgnoreAttribute>()
            is { Condition: JsonIgnoreCondition.Always or JsonIgnoreCondition.WhenReading };

    // Returns null for a computed property.
    private static Action<object, object?>? FindSetter(ICustomAttributeProvider? member) =>
        member switch
        {
            FieldInfo field => field.SetValue,
            PropertyInfo { CanWrite: true } property => property.SetValue,
            PropertyInfo property => FindSetter(FindField(property, $"<{property.Name}>k__BackingField")),
            _ => null,
        };

    private static FieldInfo? FindField(MemberInfo sibling, string name) =>
        Array.Find(sibling.DeclaringType!.GetFields(Private), field =>
            name.Equals(field.Name.TrimStart('_'), StringComparison.OrdinalIgnoreCase)
        );

    // A read-only collection is usually a view of a private field, whatever the name of that field.
    private static FieldInfo? FindCollectionField(MemberInfo sibling, Type collection) =>
        collection == typeof(string) || !collection.IsAssignableTo(typeof(System.Collections.IEnumerable))
            ? null
            : Array.Find(sibling.DeclaringType!.GetFields(Private), field =>
                !field.Name.StartsWith('<') && field.FieldType.IsAssignableTo(collection)
            );

    private static string? FindLoss(JsonTypeInfo type)
    {
        if (type.Kind != JsonTypeInfoKind.Object)
            return type.Type.IsGenericType && Stacks.Contains(type.Type.GetGenericTypeDefinition())
                ? "A stack is read back in reverse order. Use a list."
                : null;
        if (
            !type.Options.IncludeFields && Array.Find(type.Type.GetFields(Public), field => IsOmitted(type, field)) is { } omitted
        )
            return $"The field {omitted.Name} is not stored. Make it a property, mark it with [JsonInclude] or [JsonIgnore], "
                + "or set IncludeFields in the serializer options.";
        foreach (var property in type.Properties.Where(IsNeverRead))
        {
            var member = (MemberInfo)property.AttributeProvider!;
            var handling = property.ObjectCreationHandling
                ?? type.PreferredPropertyObjectCreationHandling
                ?? type.Options.PreferredObjectCreationHandling;
            if (
                handling != JsonObjectCreationHandling.Populate
                && (FindField(member, member.Name) ?? FindCollectionField(member, property.PropertyType)) is { } field
                && IsOmitted(type, field)
            )
                return DescribeUnreadable(member.Name);
        }
        return null;
    }

    private static bool IsOmitted(JsonTypeInfo type, FieldInfo field) =>
        !IsIgnored(field) && !type.Properties.Any(property => property.Get is not null && GetMemberName(property) == field.Name);

    private static void RejectDerivedMembers(Type declared, Type actual)
    {
        if (actual != declared && GetDataMembers(actual).Except(GetDataMembers(declared)).FirstOrDefault() is { } name)
            throw CreateError(
                actual,
                $"The value is stored as {declared}, which has no member {name}. Use the actual type, or add [JsonDerivedType]."
            );
    }

    private static IEnumerable<string> GetDataMembers(Type type) =>
        type.GetMembers(Public)
            .Where(member => type.IsAbstract || (FindSetter(member) is not null && !IsIgnored(member)))
            .Select(member => member.Name)
            .Concat(type.IsInterface ? type.GetInterfaces().SelectMany(GetDataMembers) : []);

    private static NotSupportedException CreateError(Type type, string reason) =>
        new($"JSON would lose data of {type}. {reason}");
}
