using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using Firecloud.Client;
using Firecloud.Client.Json;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Tests the typed JSON operations, with source-generated metadata and with reflection.</summary>
[Collection(nameof(SingleNode))]
public sealed partial class ClientJsonTests(SingleNodeFixture fixture)
{
    private static readonly Order Tea = new("tea", 3);

    private readonly string _key = $"{Guid.NewGuid()}";
    private readonly FirecloudClient _client = fixture.Remote;

    [Fact]
    public async Task PutJson_and_GetJson_round_trip_an_object()
    {
        Assert.Null(await _client.GetJsonAsync(_key, OrderContext.Default.Order));
        var version = await _client.PutJsonAsync(_key, Tea, OrderContext.Default.Order);
        Assert.Equal(new JsonEntry<Order>(Tea, version), await _client.GetJsonAsync(_key, OrderContext.Default.Order));
        Assert.Equal(new JsonEntry<Order>(Tea, version), await _client.GetJsonAsync<Order>(_key));
    }

    [Fact]
    public async Task Json_operations_use_the_given_serializer_options()
    {
        var options = new JsonSerializerOptions { PropertyNamingPolicy = JsonNamingPolicy.CamelCase };
        await _client.PutJsonAsync(_key, Tea, options: options);
        var updated = await _client.UpdateJsonAsync<Order>(_key, order => order! with { Count = 4 }, options: options);
        Assert.Equal("""{"product":"tea","count":4}""", (await _client.GetAsync(_key))!.Text);
        await _client.CompareAndSetJsonAsync(_key, updated.Version, Tea, options: options);
        Assert.Equal(Tea, (await _client.GetJsonAsync<Order>(_key, options))!.Value);
    }

    [Fact]
    public async Task CompareAndSetJson_writes_only_when_the_version_matches()
    {
        var (type, more) = (OrderContext.Default.Order, Tea with { Count = 4 });
        var created = await _client.CompareAndSetJsonAsync(_key, EntryVersion.None, Tea, type);
        var duplicate = await _client.CompareAndSetJsonAsync(_key, EntryVersion.None, more, type);
        Assert.Equal((true, false, created.Version), (created.Swapped, duplicate.Swapped, duplicate.Current!.Version));
        var replaced = await _client.CompareAndSetJsonAsync(_key, created.Version, more, type);
        Assert.Equal(new JsonEntry<Order>(more, replaced.Version), await _client.GetJsonAsync(_key, type));
    }

    [Fact]
    public async Task UpdateJson_creates_the_value_and_loses_no_concurrent_update()
    {
        var type = OrderContext.Default.Order;
        var updates = Enumerable
            .Range(0, 20)
            .Select(_ => _client.UpdateJsonAsync(_key, o => new("tea", (o?.Count ?? 0) + 1), type));
        Assert.Equal(Enumerable.Range(1, 20), (await Task.WhenAll(updates)).Select(entry => entry.Value.Count).Order());
    }

    [Fact]
    public async Task UpdateJson_writes_nothing_when_the_stored_value_is_invalid_or_the_callback_returns_null()
    {
        await Assert.ThrowsAsync<InvalidOperationException>(() => _client.UpdateJsonAsync<Order?>(_key, _ => null));
        Assert.Null(await _client.GetAsync(_key));
        await _client.PutAsync(_key, "not JSON");
        await Assert.ThrowsAsync<JsonException>(() => _client.GetJsonAsync<Order>(_key));
        await Assert.ThrowsAsync<JsonException>(() => _client.UpdateJsonAsync<Order>(_key, _ => Tea));
        Assert.Equal("not JSON", (await _client.GetAsync(_key))!.Text);
    }

    [Fact]
    public async Task Json_operations_reject_a_type_with_only_fields_at_any_depth_unless_fields_are_included()
    {
        List<(int, int)> pairs = [(1, 2)];
        Func<Task>[] writes =
        [
            () => _client.PutJsonAsync(_key, pairs),
            () => _client.PutJsonAsync(_key, pairs, OrderContext.Default.Pairs),
            () => _client.PutJsonAsync(_key, pairs, options: JsonSerializerOptions.Default),
            () => _client.PutJsonAsync<(int, int)?>(_key, (1, 2)),
            () => _client.PutJsonAsync(_key, new { Position = System.Numerics.Vector2.One }),
            () => _client.PutJsonAsync(_key, new Dictionary<string, object> { ["pair"] = (1, 2) }),
            () => _client.UpdateJsonAsync<List<(int, int)>>(_key, _ => pairs),
        ];
        foreach (var write in writes)
            Assert.Contains(
                "IncludeFields",
                (await Assert.ThrowsAsync<NotSupportedException>(write)).Message,
                StringComparison.Ordinal
            );
        Assert.Null(await _client.GetAsync(_key));

        var options = new JsonSerializerOptions { IncludeFields = true };
        await _client.PutJsonAsync(_key, pairs, options: options);
        Assert.Equal(pairs, (await _client.GetJsonAsync<List<(int, int)>>(_key, options))!.Value);
        await Assert.ThrowsAsync<NotSupportedException>(() => _client.GetJsonAsync<List<(int, int)>>(_key));
    }

    [Fact]
    public async Task UpdateJson_keeps_the_properties_that_have_no_public_setter()
    {
        const string Json = """{"items":["tea"],"total":9,"size":{"value":4},"count":1,"note":"n"}""";
        await _client.PutAsync(_key, Json);
        await _client.UpdateJsonAsync<Cart>(_key, cart => cart!);
        Assert.Equal(Json, (await _client.GetAsync(_key))!.Text);
        await _client.UpdateJsonAsync(_key, cart => cart!, OrderContext.Default.Cart);
        Assert.Equal(Json, (await _client.GetAsync(_key))!.Text);
    }

    [Fact]
    public async Task PutJson_rejects_a_value_that_would_be_read_back_differently()
    {
        var preserving = new JsonSerializerOptions { ReferenceHandler = ReferenceHandler.Preserve };
        (string Reason, Func<Task> Write)[] cases =
        [
            ("field Amount", () => _client.PutJsonAsync(_key, new Mixed())),
            ("field Amount", () => _client.PutJsonAsync(_key, new Mixed(), OrderContext.Default.Mixed)),
            ("property Lines", () => _client.PutJsonAsync(_key, new Invoice())),
            ("property Lines", () => _client.PutJsonAsync(_key, new Receipt())),
            ("property Total", () => _client.PutJsonAsync(_key, new[] { new Tally().Add(5) })),
            ("property Total", () => _client.UpdateJsonAsync(_key, _ => new Tally().Add(5), OrderContext.Default.Tally)),
            ("field _sign", () => _client.PutJsonAsync(_key, System.Numerics.BigInteger.One)),
            ("property Total", () => _client.PutJsonAsync(_key, new Tally().Add(5), options: preserving)),
            ("property Total", () => _client.PutJsonAsync(_key, new NotifiedTally())),
            ("reverse order", () => _client.PutJsonAsync(_key, new Stack<int>([1, 2]))),
            ("so Balance is", () => _client.PutJsonAsync(_key, new Ledger())),
            ("not Total", () => _client.PutJsonAsync(_key, new ResultPage())),
            ("not Total", () => _client.PutJsonAsync<List<int>>(_key, new ResultPage())),
            ("not Total", () => _client.PutJsonAsync<IReadOnlyList<int>>(_key, new ResultPage())),
            ("invalid JSON", () => _client.PutJsonAsync(_key, new Extended())),
            ("not Capacity", () => _client.PutJsonAsync(_key, new Course())),
            ("property Others", () => _client.PutJsonAsync(_key, new Populated())),
            ("Only the elements", () => _client.PutJsonAsync(_key, new Newtonsoft.Json.Linq.JObject { ["a"] = 1 })),
            ("Use a dictionary", () => _client.PutJsonAsync(_key, Enumerable.Range(0, 3).GroupBy(n => n % 2).ToList())),
            ("member Recipient", () => _client.PutJsonAsync<Cart[]>(_key, [new GiftCart()])),
        ];
        foreach (var (reason, write) in cases)
            Assert.Contains(reason, (await Assert.ThrowsAsync<NotSupportedException>(write)).Message, StringComparison.Ordinal);
        Assert.Null(await _client.GetAsync(_key));
        await _client.PutJsonAsync(_key, new { Pair = KeyValuePair.Create(1, 2), Size = (Size?)new Size(3) });
        Assert.Equal("""{"pair":{"key":1,"value":2},"size":{"value":3}}""", (await _client.GetAsync(_key))!.Text);
    }

    [Fact]
    public async Task PutJson_accepts_computed_properties_of_a_type_whose_private_fields_are_ignored()
    {
        await _client.PutJsonAsync(_key, new Person { Name = "Ada" });
        Assert.Equal(3, (await _client.GetJsonAsync<Person>(_key))!.Value.Length);
    }

    [Fact]
    public async Task PutJson_stores_a_value_that_can_be_serialized_only_once()
    {
        var seen = new HashSet<int>();
        await _client.PutJsonAsync(_key, new Feed { Items = Enumerable.Range(1, 2).Where(seen.Add) });
        Assert.Equal("""{"items":[1,2],"isSet":true}""", (await _client.GetAsync(_key))!.Text);

        var draft = new Draft();
        await _client.PutJsonAsync(_key, draft);
        Assert.Equal(1, draft.Revision);
    }

    [Fact]
    public async Task Json_operations_drop_a_stored_property_only_if_the_type_permits_it()
    {
        await _client.PutAsync(_key, """{"count":1,"total":5}""");
        await Assert.ThrowsAsync<NotSupportedException>(() => _client.GetJsonAsync<Tally>(_key));
        var error = await Assert.ThrowsAsync<NotSupportedException>(() => _client.UpdateJsonAsync<Order>(_key, order => order!));
        Assert.Contains("$.total", error.Message, StringComparison.Ordinal);
        await _client.UpdateJsonAsync<Keeping>(_key, value => value! with { Count = 2 });
        Assert.Equal("""{"count":2,"total":5}""", (await _client.GetAsync(_key))!.Text);
        await _client.UpdateJsonAsync<Dropping>(_key, value => value!);
        Assert.Equal("""{"count":2}""", (await _client.GetAsync(_key))!.Text);
    }

    [Fact]
    public void JsonContracts_reject_the_values_that_they_cannot_check_with_Native_AOT()
    {
        var resolver = new DefaultJsonTypeInfoResolver
        {
            Modifiers = { type => JsonContracts.PreventDataLoss(type, hasAllMetadata: false) },
        };
        var options = new JsonSerializerOptions { TypeInfoResolver = resolver };
        Assert.NotEmpty(JsonSerializer.Serialize(Tea, options.GetTypeInfo(typeof(Order))));
        Assert.Throws<NotSupportedException>(() => JsonSerializer.Serialize(new Login(), options.GetTypeInfo(typeof(Login))));
        Assert.Throws<NotSupportedException>(() =>
            JsonSerializer.Serialize(new NotifiedTally(), options.GetTypeInfo(typeof(IJsonOnSerializing)))
        );
    }

    [Fact]
    public async Task PutJson_does_not_treat_an_event_as_hidden_state()
    {
        await _client.PutJsonAsync(_key, new Login { Password = "secret" });
        Assert.Equal("""{"hasPassword":true}""", (await _client.GetAsync(_key))!.Text);
    }

    [Fact]
    public async Task UpdateJson_writes_nothing_when_the_new_value_cannot_be_deserialized()
    {
        await Assert.ThrowsAsync<InvalidOperationException>(() => _client.UpdateJsonAsync<Account>(_key, _ => new Account(5)));
        Assert.Null(await _client.GetAsync(_key));
    }

    internal sealed class Account(int deposit)
    {
        public int Balance { get; set; } = deposit;
    }

    internal sealed class Ledger
    {
        internal int Balance { get; set; }
    }

    internal sealed class ResultPage : List<int>
    {
        public int Total { get; set; }
    }

    internal sealed class Course : System.Collections.ObjectModel.Collection<string>
    {
        public int Capacity { get; set; }
    }

    [JsonObjectCreationHandling(JsonObjectCreationHandling.Populate)]
    internal sealed class Populated
    {
        private readonly Dictionary<string, object> _others = [];

        [JsonExtensionData]
        public IDictionary<string, object> Others => _others;
    }

    internal sealed class Extended
    {
        [JsonExtensionData]
        public System.Text.Json.Nodes.JsonObject Others { get; set; } = [];
    }

    internal class Feed
    {
        [JsonIgnore]
        private bool? _cached;

        public IEnumerable<int>? Items { get; init; }

        public bool IsSet => _cached ??= Items is not null;
    }

    internal sealed class Draft : Feed, IJsonOnSerializing
    {
        public int Revision { get; set; }

        public void OnSerializing() => Revision++;
    }

    internal sealed class Login
    {
        public event EventHandler? Changed;

        [JsonIgnore]
        public string? Password { get; init; }

        public bool HasPassword => Password is not null;

        public void Notify() => Changed?.Invoke(this, EventArgs.Empty);
    }

    internal sealed class NotifiedTally : Tally, IJsonOnSerializing
    {
        public void OnSerializing() => Add(1);
    }

    [JsonUnmappedMemberHandling(JsonUnmappedMemberHandling.Skip)]
    internal sealed record Dropping(int Count);

    internal sealed record Keeping(int Count)
    {
        [JsonExtensionData]
        public Dictionary<string, object> Others { get; } = [];
    }

    internal class Tally
    {
        private int _sum;

        public int Total => _sum;

        public Tally Add(int amount)
        {
            _sum += amount;
            return this;
        }
    }

    internal sealed class Person
    {
        private static int _clock;

        [JsonIgnore]
        private int? _cached;

        public string Name { get; init; } = "";

        public int Length => _cached ??= Name.Length;

        public int Age => Length + ++_clock;
    }

    internal class Cart
    {
        [JsonInclude]
        public string Note = "";

        [JsonIgnore]
        public int Cached = 1;

        public List<string> Items { get; } = ["default"];

        public int Total { get; private set; }

        public Size Size { get; set; }

        public int Count => Items.Count;
    }

    internal sealed class GiftCart : Cart
    {
        public string Recipient { get; set; } = "Ada";
    }

    internal readonly struct Size(int value)
    {
        public int Value { get; } = value;
    }

    internal sealed class Mixed
    {
        public int Amount = 5;

        public int Id { get; set; }
    }

    internal sealed class Invoice
    {
        private readonly List<string> _lines = ["tea"];

        public IReadOnlyList<string> Lines => _lines;
    }

    internal sealed class Receipt
    {
        private readonly List<string> _rows = ["tea"];

        public IReadOnlyList<string> Lines => _rows;
    }

    internal sealed record Order(string Product, int Count);

    [JsonSerializable(typeof(List<(int, int)>), TypeInfoPropertyName = "Pairs")]
    [JsonSerializable(typeof(Order))]
    [JsonSerializable(typeof(Cart))]
    [JsonSerializable(typeof(Mixed))]
    [JsonSerializable(typeof(Tally))]
    internal sealed partial class OrderContext : JsonSerializerContext;
}
