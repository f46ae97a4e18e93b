using System.Collections;
using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Collections.Specialized;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Firecloud.Client.Json;

/// <summary>Adjusts JSON contracts for the types whose data System.Text.Json would lose without an error.</summary>
[UnconditionalSuppressMessage("Trimming", "IL2070", Justification = "A value that cannot be checked is rejected.")]
[UnconditionalSuppressMessage("Trimming", "IL2075", Justification = "A value that cannot be checked is rejected.")]
internal static class JsonContracts
{
    private const BindingFlags Public = BindingFlags.Instance | BindingFlags.Public;
    private const BindingFlags Private = BindingFlags.Instance | BindingFlags.NonPublic;

    private static readonly Type[] Stacks =
    [
        typeof(Stack),
        typeof(Stack<>),
        typeof(ConcurrentStack<>),
        typeof(ImmutableStack<>),
        typeof(IImmutableStack<>),
    ];

    /// <summary>Modifies a JSON contract so that values either round-trip without loss or are rejected.</summary>
    /// <param name="type">The contract.</param>
    /// <param name="hasAllMetadata">False if reflection may omit private fields and the members of derived types.</param>
    public static void PreventDataLoss(JsonTypeInfo type, bool hasAllMetadata)
    {
        if (type.Kind == JsonTypeInfoKind.None || Nullable.GetUnderlyingType(type.Type) is not null)
            return;
        foreach (var property in type.Properties.Where(IsNeverRead))
            property.Set = FindSetter(property.AttributeProvider);
        // Reject lossy types in serialization callbacks, which run for values at any nesting depth but skip properties that are
        // ignored or have their own converter.
        if (FindLoss(type, hasAllMetadata) is { } loss)
            type.OnSerializing = type.OnDeserialized = _ => throw CreateError(type.Type, loss);
        else if (type is { Kind: JsonTypeInfoKind.Object, Type.IsSealed: false, PolymorphismOptions: null })
            type.OnSerializing += value => RejectDerivedMembers(type.Type, value.GetType(), hasAllMetadata);
        else if (type is { Kind: not JsonTypeInfoKind.Object, Type.IsSealed: false })
            type.OnSerializing += value => RejectDerivedCollection(type.Type, value.GetType());
    }

    // Finds a private field whose data would be lost, because no deserialized or ignored property has a matching name.
    private static string? FindHiddenField(JsonTypeInfo type, Type? declaring) =>
        declaring is null
            ? null
            : declaring
                .GetFields(Private)
                .Where(field =>
                    IsOmitted(type, field) && !field.FieldType.IsAssignableTo(typeof(Delegate)) && field.FieldType != typeof(Lock)
                )
                .Select(field => field.Name.TrimStart('<').Split('>')[0])
                .ExceptBy(
                    type.Properties.Where(p => !IsDiscarded(type, p)).Select(GetMemberName),
                    name => name.TrimStart('_'),
                    StringComparer.OrdinalIgnoreCase
                )
                .FirstOrDefault()
                ?? FindHiddenField(type, declaring.BaseType);

    private static string GetMemberName(JsonPropertyInfo property) =>
        (property.AttributeProvider as MemberInfo)?.Name ?? property.Name;

    // Returns true if a property is serialized but dropped on deserialization. Without a setter, the serializer can still
    // populate a collection or an object in place, but not a scalar or extension data.
    private static bool IsDiscarded(JsonTypeInfo type, JsonPropertyInfo property) =>
        IsNeverRead(property)
        && (
            property.IsExtensionData
            || property.PropertyType.IsValueType
            || property.PropertyType == typeof(string)
            || (
                property.ObjectCreationHandling
                ?? type.PreferredPropertyObjectCreationHandling
                ?? type.Options.PreferredObjectCreationHandling
            ) != JsonObjectCreationHandling.Populate
        );

    private static bool IsNeverRead(JsonPropertyInfo property) =>
        property is { Get: not null, Set: null, AssociatedParameter: null }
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
            PropertyInfo property => FindSetter(property.DeclaringType!.GetField($"<{property.Name}>k__BackingField", Private)),
            _ => null,
        };

    private static string? FindLoss(JsonTypeInfo type, bool hasAllMetadata)
    {
        if (type.Kind != JsonTypeInfoKind.Object)
            return FindCollectionLoss(type.Type);
        if (type.Properties.Any(property => property.IsExtensionData && property.PropertyType == typeof(JsonObject)))
            return "Extension data in a JsonObject is written as invalid JSON. Use a Dictionary<string, JsonElement>.";
        if (
            !type.Options.IncludeFields && Array.Find(type.Type.GetFields(Public), field => IsOmitted(type, field)) is { } omitted
        )
            return $"The field {omitted.Name} is not stored. Make it a property, mark it with [JsonInclude] or [JsonIgnore], "
                + "or set IncludeFields in the serializer options.";
        if (type.Properties.Count == 0 && FindHiddenField(type, type.Type) is { } state)
            return $"The type has no public property, so {state} is not stored. Make it public, or mark it with [JsonInclude].";
        // A getter-only property may expose a private field whose data would be lost. Reflection cannot show what a getter reads,
        // so the application must mark purely computed properties with [JsonIgnore].
        if (type.Properties.FirstOrDefault(property => IsDiscarded(type, property)) is not { } discarded)
            return null;
        var unreadable = $"The property {GetMemberName(discarded)} cannot be read back";
        const string Remedy = "Add a setter or a constructor parameter, or mark a computed property with [JsonIgnore].";
        return !hasAllMetadata ? $"{unreadable}, and Native AOT hides whether it is computed. {Remedy}"
            : FindHiddenField(type, type.Type) is { } hidden
                ? $"{unreadable}, and may depend on the private field {hidden}. {Remedy} "
                    + "If the field need not be stored, mark the field with [JsonIgnore] instead."
            : null;
    }

    private static string? FindCollectionLoss(Type type)
    {
        var definition = type.IsGenericType ? type.GetGenericTypeDefinition() : type;
        if (Stacks.Contains(definition))
            return "A stack is read back in reverse order. Use a list.";
        if (definition == typeof(IGrouping<,>) || definition == typeof(NameValueCollection))
            return "The collection is stored as an array, which drops its keys or its values. Use a dictionary.";
        if (IsBuiltIn(type) || type.BaseType is not { } parent)
            return null;
        var addsState =
            parent.IsAssignableTo(typeof(IEnumerable)) && type.GetFields(Private | BindingFlags.DeclaredOnly).Length > 0;
        return Array.Find(type.GetMembers(Public | BindingFlags.DeclaredOnly), IsLost) is { Name: var added }
            ? $"Only the elements of a collection are stored, but not {added}. Wrap the collection in a class, "
                + $"or mark {added} with [JsonIgnore]."
            : FindCollectionLoss(parent);

        bool IsLost(MemberInfo member) =>
            !IsCollectionProperty(member) && (HoldsData(member) || (addsState && member is PropertyInfo && !IsIgnored(member)));
    }

    // The properties of the framework's own collections, such as Capacity, are not data.
    private static bool IsBuiltIn(Type type) =>
        type.IsArray
        || type.Namespace?.StartsWith("System.", StringComparison.Ordinal) == true
        || type.IsDefined(typeof(CompilerGeneratedAttribute));

    // An automatic property with a public setter holds the application's data, whatever its name.
    private static bool IsCollectionProperty(MemberInfo member) =>
        member is PropertyInfo property
        && (property.Name is "Count" or "Capacity" or "Comparer" or "IsReadOnly" || property.GetIndexParameters() is not [])
        && property.GetSetMethod()?.IsDefined(typeof(CompilerGeneratedAttribute)) != true;

    private static void RejectDerivedCollection(Type declared, Type actual)
    {
        if (actual != declared && !IsBuiltIn(actual) && FindCollectionLoss(actual) is { } loss)
            throw CreateError(actual, loss);
    }

    private static bool IsOmitted(JsonTypeInfo type, FieldInfo field) =>
        !IsIgnored(field) && !type.Properties.Any(property => property.Get is not null && GetMemberName(property) == field.Name);

    private static void RejectDerivedMembers(Type declared, Type actual, bool hasAllMetadata)
    {
        if (actual != declared && !hasAllMetadata)
            throw CreateError(actual, $"The value is stored as {declared}. Use the actual type, or add [JsonDerivedType].");
        if (actual != declared && GetDataMembers(actual).Except(GetDataMembers(declared)).FirstOrDefault() is { } name)
            throw CreateError(
                actual,
                $"The value is stored as {declared}, which has no member {name}. Use the actual type, or add [JsonDerivedType]."
            );
    }

    private static IEnumerable<string> GetDataMembers(Type type) =>
        type.GetMembers(Public)
            .Where(member => type.IsAbstract || HoldsData(member))
            .Select(member => member.Name)
            .Concat(type.IsInterface ? type.GetInterfaces().SelectMany(GetDataMembers) : []);

    private static bool HoldsData(MemberInfo member) =>
        FindSetter(member) is not null && !IsIgnored(member) && (member as PropertyInfo)?.GetIndexParameters() is null or [];

    private static NotSupportedException CreateError(Type type, string reason) =>
        new($"JSON would lose data of {type}. {reason}");
}
