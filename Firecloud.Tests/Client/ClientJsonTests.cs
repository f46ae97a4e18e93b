using System.Text.Json;
using System.Text.Json.Serialization;
using CsCheck;
using Firecloud.Client;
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
        Assert.Equal("""{"Product":"tea","Count":3}""", (await _client.GetAsync(_key))!.Text);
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
    public async Task Json_operations_agree_with_the_serializer_for_generated_values_and_contracts()
    {
        JsonSerializerOptions[] options =
        [
            JsonSerializerOptions.Web,
            JsonSerializerOptions.Default,
            OrderContext.Default.Options,
            new JsonSerializerOptions(JsonSerializerOptions.Web) { IncludeFields = true },
            new JsonSerializerOptions(JsonSerializerOptions.Default) { PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower },
        ];
        var contracts = Gen.Int[0, options.Length - 1].Select(index => options[index]);
        var carts = Gen.Select(Gen.String.AlphaNumeric, Gen.Int.Array[0, 4], Cart.Create);
        await Gen.Select(carts, contracts, contracts).SampleAsync(CheckAsync, iter: 200, threads: 1);

        async Task CheckAsync(Cart cart, JsonSerializerOptions writer, JsonSerializerOptions reader)
        {
            var json = JsonSerializer.Serialize(cart, writer);
            await _client.PutJsonAsync(_key, cart, writer.GetTypeInfo<Cart>());
            Assert.Equal(json, (await _client.GetAsync(_key))!.Text);

            var read = await _client.GetJsonAsync<Cart>(_key, reader);
            Assert.Equal(JsonSerializer.Deserialize<Cart>(json, reader)!.Describe(), read!.Value.Describe());

            await _client.UpdateJsonAsync<Cart>(_key, stored => stored!, writer);
            var rewritten = JsonSerializer.Serialize(JsonSerializer.Deserialize<Cart>(json, writer), writer);
            Assert.Equal(rewritten, (await _client.GetAsync(_key))!.Text);
        }
    }

    [Fact]
    public async Task UpdateJson_drops_a_stored_property_only_if_the_type_permits_it()
    {
        await _client.PutAsync(_key, """{"count":1,"total":5}""");
        var error = await Assert.ThrowsAsync<NotSupportedException>(() => _client.UpdateJsonAsync<Order>(_key, order => order!));
        Assert.Contains("$.total", error.Message, StringComparison.Ordinal);
        await _client.UpdateJsonAsync<Keeping>(_key, value => value! with { Count = 2 });
        Assert.Equal("""{"count":2,"total":5}""", (await _client.GetAsync(_key))!.Text);
        await _client.UpdateJsonAsync<Dropping>(_key, value => value!);
        Assert.Equal("""{"count":2}""", (await _client.GetAsync(_key))!.Text);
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

    [JsonUnmappedMemberHandling(JsonUnmappedMemberHandling.Skip)]
    internal sealed record Dropping(int Count);

    internal sealed record Keeping(int Count)
    {
        [JsonExtensionData]
        public Dictionary<string, object> Others { get; init; } = [];
    }

    /// <summary>Has one member of each kind that the serializer treats differently.</summary>
    internal sealed class Cart
    {
        private readonly List<int> _prices = [];

        public string OwnerName { get; set; } = "";

        public int Discount { get; private set; }

        public bool IsAdmin { get; }

        public int Total => _prices.Sum();

        public (int Count, int First) Summary { get; set; }

        public Stack<int> History { get; set; } = [];

        public Order? Last { get; set; }

        public static Cart Create(string name, int[] numbers)
        {
            var cart = new Cart
            {
                OwnerName = name,
                Discount = name.Length,
                Summary = (numbers.Length, numbers.FirstOrDefault()),
                History = new Stack<int>(numbers),
                Last = numbers is [.., var last] ? new Order(name, last) : null,
            };
            cart._prices.Add(name.Length);
            return cart;
        }

        public string Describe() => $"{OwnerName} {Discount} {IsAdmin} {Total} {Summary} {string.Join(',', History)} {Last}";
    }

    internal sealed record Order(string Product, int Count);

    [JsonSerializable(typeof(Order))]
    [JsonSerializable(typeof(Cart))]
    internal sealed partial class OrderContext : JsonSerializerContext;
}
